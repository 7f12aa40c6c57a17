/* Preloaded into a program, this makes the kernel refuse the nf_tables features that Linux 4.18 lacks: the netdev egress hook,
 * table owners, and dynamic sets (which it cannot look up). It replaces them with values that no kernel knows.
 * It also hides the protocol numbers of addresses and SO_BINDTOIFINDEX. With -DNO_NETFILTER, the kernel seems to have no netfilter at all.
 * With -DDYNAMIC_SETS, it accepts dynamic sets, as Linux 5.4 does. */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/netlink.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { NEW_TABLE = 0xa00, NEW_CHAIN = 0xa03, NEW_SET = 0xa09, NETDEV = 5, EGRESS = 1, DYNAMIC = 0x20 };
enum { TABLE_FLAGS = 2, CHAIN_HOOK = 4, HOOK_NUMBER = 1, SET_FLAGS = 3, NEW_ADDRESS = 20, ADDRESS_PROTOCOL = 11 };

/* Returns the value of the first attribute of that type, or NULL. */
static unsigned char *find(unsigned char *at, unsigned char *end, int type) {
    for (; at && at < end; at += NLA_ALIGN(((struct nlattr *)at)->nla_len))
        if ((((struct nlattr *)at)->nla_type & NLA_TYPE_MASK) == type) return at + NLA_HDRLEN;
    return NULL;
}

/* Invalidates a big-endian number if its lowest byte has one of the bits. */
static void invalidate(unsigned char *number, int bits) {
    if (number && number[3] & bits) number[1] = 0x80;
}

int getsockopt(int fd, int level, int name, void *value, socklen_t *length) {
    return syscall(SYS_getsockopt, fd, level, level == SOL_SOCKET && name == SO_BINDTOIFINDEX ? 9999 : name, value, length);
}

ssize_t send(int fd, const void *bytes, size_t length, int flags) {
    int domain = 0, protocol = 0, left = length;
    getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &(socklen_t){sizeof protocol});
    getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &(socklen_t){sizeof domain});
    if (domain != AF_NETLINK) return sendto(fd, bytes, length, flags, NULL, 0);
    struct nlmsghdr copy[length / NLMSG_HDRLEN + 1];
    memcpy(copy, bytes, length);
    for (struct nlmsghdr *message = copy; NLMSG_OK(message, left); message = NLMSG_NEXT(message, left)) {
        unsigned char *family = NLMSG_DATA(message), *first = family + 4, *end = (unsigned char *)message + message->nlmsg_len;
        if (protocol == NETLINK_ROUTE && message->nlmsg_type == NEW_ADDRESS) {
            unsigned char *number = find(family + 8, end, ADDRESS_PROTOCOL);
            if (number) *number = 0;
        }
        if (message->nlmsg_type == NEW_TABLE) invalidate(find(first, end, TABLE_FLAGS), 0xfe);
#ifndef DYNAMIC_SETS
        if (message->nlmsg_type == NEW_SET) invalidate(find(first, end, SET_FLAGS), DYNAMIC);
#endif
        if (message->nlmsg_type == NEW_CHAIN && *family == NETDEV)
            invalidate(find(find(first, end, CHAIN_HOOK), end, HOOK_NUMBER), EGRESS);
    }
    return sendto(fd, copy, length, flags, NULL, 0);
}

#ifdef NO_NETFILTER
int socket(int domain, int type, int protocol) {
    if (domain != AF_NETLINK || protocol != NETLINK_NETFILTER) return syscall(SYS_socket, domain, type, protocol);
    errno = EPROTONOSUPPORT;
    return -1;
}
#endif

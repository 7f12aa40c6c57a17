"""The effects that the import's named changes explain."""

from model import Excuse

EXCUSES = {
    "link-tracking": Excuse(r"link \S+ (owner|hook)"),
    "sync-group-priorities": Excuse(r".* (owner|priority)"),
    "unread-script": Excuse(r"(restart|service) \S+ (owner|hook|unserved)"),
}

"""The effects that the named differences from Heartbeat explain."""

from compare import TOLERANCE
from model import Excuse

# The seconds that Heartbeat needs to serve when both nodes start together.
JOINT_START = 12
# The seconds after which Hearth kills an idle script, and after which it repeats the start.
HUNG_AFTER, RETRY_AFTER = 60, 10

EXCUSES = {
    # One turn, after a fault that needs a fence.
    "fence-turn": Excuse(r"\S+ (power|cables) outage", lambda site: site.fence_turn() + TOLERANCE),
    # One wasted attempt, and only of a script that sleeps for longer. A negative limit excuses nothing.
    "hung-script": Excuse(
        r"\S+ \S+ (killed|outage)",
        lambda site: HUNG_AFTER + RETRY_AFTER + TOLERANCE if site.sleep_time() > HUNG_AFTER else -1,
    ),
    # The copy that the backup node has started at boot. Heartbeat calls `stop` there when it gives up all groups.
    "no-status": Excuse(r"(stop|cable)-backup \S+ copies", resource="shop "),
    # One start of the service on the node that takes over.
    "starts-at-boot": Excuse(r"\S+ (stop|power|cables) outage", lambda site: site.start_time() + TOLERANCE),
    # The wait, and its end when the other node has booted.
    "wait-for-all": Excuse(r"blackout-\S+ (lone-boot unserved|return outage)", lambda _: JOINT_START),
    # The wait of a disk whose node is silent, and its end when that node is back. Only sites with a disk print the name.
    "wait-for-proof": Excuse(
        r"((power|isolate|cable)-owner|migrate-remove|blackout-\S+) "
        r"((power|cables|lone-boot) unserved|(return|reconnect) outage)",
        lambda _: JOINT_START,
    ),
}

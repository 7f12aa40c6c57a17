"""The effects that the named differences from Pacemaker explain."""

from compare import TOLERANCE
from model import Excuse

EXCUSES = {
    # One turn, after a fault that leaves the owner's power on.
    "fence-turn": Excuse(r"\S+ (hang|cables) outage", lambda site: site.fence_turn() + TOLERANCE),
    # A node that boots alone starts the resources only under Hearth, which is not worse.
    "wait-for-all": Excuse(r"blackout-\S+ return outage"),
}

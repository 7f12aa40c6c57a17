"""The effects that the import's named changes explain."""

from model import Excuse

EXCUSES = {
    "link-tracking": Excuse("link (cables|reconnect) (owner|hook)"),
    "sync-group-priorities": Excuse(".* (owner|priority)"),
    "unread-script": Excuse("(restart|service) (restart|check) (owner|hook|unserved)"),
}

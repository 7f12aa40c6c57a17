#!/usr/bin/python
# mypy: disable-error-code="import"
"""Performs one step of a key change on a running node. All nodes must complete a step before the next one begins.

accept  adds the new keys
sign    signs with the new key
finish  installs the given file, which removes the old keys
"""

import time

from ansible.module_utils import hearth
from ansible.module_utils.basic import AnsibleModule

# A node refuses to remove a key until every peer has sent a heartbeat with another one.
FINISH_SECONDS = 30


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "step": {"required": True, "choices": ["accept", "sign", "finish"]},
            "authkeys": {"type": "str", "required": True, "no_log": True},
        },
        supports_check_mode=True,
    )
    step, old, new = module.params["step"], hearth.read(hearth.AUTHKEYS) or "", hearth.terminated(module.params["authkeys"])
    if old == new or module.check_mode:
        module.exit_json(changed=old != new)
    if step != "finish":
        (old_signing, old_keys), (new_signing, new_keys) = hearth.parse_authkeys(old), hearth.parse_authkeys(new)
        new = f"auth {new_signing if step == 'sign' else old_signing}\n"
        new += "".join(f"{number} {' '.join(key)}\n" for number, key in {**old_keys, **new_keys}.items())
    deadline = time.monotonic() + (FINISH_SECONDS if step == "finish" else 0)
    while True:
        hearth.write(hearth.AUTHKEYS, new)
        code, _, error = module.run_command(["hearth", "reload"])
        if code == 0:
            module.exit_json(changed=True)
        hearth.write(hearth.AUTHKEYS, old)
        if time.monotonic() > deadline:
            module.fail_json(msg="The key change has stopped, and the nodes still accept each other. " + error)
        time.sleep(0.5)


if __name__ == "__main__":
    main()

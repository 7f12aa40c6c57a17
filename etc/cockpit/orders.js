/* The Cockpit page. It runs `hearth` as the user who is logged in, so that the timeline names the author of each command.
 * Members of haclient may run commands, and members of hearth-view may only look. */
"use strict";

const EVENTS = 20;
const RETRY_MS = 2000;
/* Button styles: the command interrupts a service, or cannot be undone. */
const DISRUPTIVE = "disruptive";
const DESTRUCTIVE = "destructive";

const byId = (id) => document.getElementById(id);

/* Creates an element. Strings become text nodes, so nothing that the cluster reports can become markup. */
function make(name, className, ...children) {
    const element = document.createElement(name);
    element.className = className;
    element.append(...children.filter(Boolean));
    return element;
}

function hearth(...args) {
    return cockpit.spawn(["hearth", ...args], { err: "message", environ: ["LC_ALL=C.UTF-8"] });
}

/* Calls `onLine` for each complete line of output until the command exits. */
function streamLines(args, onLine) {
    let rest = "";
    return hearth(...args).stream((chunk) => {
        const lines = (rest + chunk).split("\n");
        rest = lines.pop();
        lines.forEach(onLine);
    });
}

function report(tone, text) {
    byId("result").className = tone;
    byId("result").textContent = text;
}

/* Describes the effect of a command, and runs it after confirmation. */
function confirmAndRun({ label, question, risk, args }) {
    byId("question-text").textContent = question;
    byId("yes").textContent = label;
    byId("yes").className = risk ? DESTRUCTIVE : "";
    const dialog = byId("question");
    dialog.returnValue = "no";
    dialog.onclose = () => {
        restoreFocus(focusKey(args));
        if (dialog.returnValue !== "yes") {
            return;
        }
        report("idle", "In progress ...");
        hearth(...args)
            .then((output) => report("good", output))
            .catch((error) => report("bad", error.message));
    };
    dialog.showModal();
}

function button(command, isEnabled = true) {
    const element = make("button", command.risk ?? "", command.label);
    element.type = "button";
    element.disabled = !isEnabled;
    element.dataset.key = focusKey(command.args);
    element.addEventListener("click", () => confirmAndRun(command));
    return element;
}

/* Buttons are recreated on each change. A command and its opposite share a key, so that the keyboard focus stays in place. */
function focusKey(args) {
    return args.join(" ").replace(/^move --to \S+/, "move").replace(/^maintenance o(n|ff)/, "maintenance")
        .replace(/^node (standby|online)/, "service").replace(/^resource (start|stop)/, "run");
}

function restoreFocus(key) {
    [...document.querySelectorAll("button:enabled")].find((element) => key && element.dataset.key === key)?.focus();
}

function isInMaintenance(status, ...names) {
    return status.maintenance.some((entry) => names.includes(entry.of));
}

/* `name` is "all", a group or a node. */
function maintenanceButton(status, name, title) {
    const [scope, args] = name === "all" ? ["cluster maintenance", []] : ["maintenance", ["--", name]];
    return button(isInMaintenance(status, name) ? {
        label: `End ${scope}`,
        question: `End the maintenance of ${title}? Resources that should be running will be started.`,
        args: ["maintenance", "off", ...args],
    } : {
        label: `Begin ${scope}`,
        question: `Put ${title} into maintenance? Services keep running, but nothing will be monitored, restarted or failed over until you end it.`,
        args: ["maintenance", "on", ...args],
    });
}

/* Returns the tone and the text for the state of a resource. Like the next two functions, it follows `hearth web`. */
function resourceLabel(status, resource) {
    if (resource.state !== "stopped") {
        const tone = ["starting", "stopping", "unknown"].includes(resource.state) ? "warn" : "bad";
        return resource.state === "started" ? ["good", "running"] : [tone, resource.state];
    }
    if (resource.disabled) {
        return ["idle", "disabled"];
    }
    return status.failures.some((failure) => failure.resource === resource.id) ? ["bad", "failed"] : ["idle", "stopped"];
}

function groupLabel(group, members) {
    const where = group.node ? ` on ${group.node}` : "";
    if (["disabled", "spare"].includes(group.health)) {
        return ["idle", group.health === "spare" ? "not needed" : "disabled"];
    }
    if (group.state === "started") {
        return members.every((it) => it.state === "started") ? ["good", `running${where}`] : ["warn", `partly running${where}`];
    }
    return [group.health === "changing" ? "warn" : "bad", group.state === "stopped" ? "not running" : group.state + where];
}

function nodeLabel(node) {
    if (node.unclean) {
        return ["bad", "unclean, may still be running resources"];
    }
    if (!node.online) {
        return node.shut_down ? ["idle", "shut down"] : ["bad", node.state === "dead" ? "offline" : "not a member"];
    }
    return node.quarantined ? ["warn", "in quarantine"] : node.standby ? ["warn", "drained"] : ["good", "online"];
}

function card(title, [tone, state], isPaused, ...content) {
    return make("li", isPaused && tone === "good" ? "warn" : tone,
        make("div", "title", make("h3", "", title), make("p", "state", state + (isPaused ? ", in maintenance" : ""))), ...content);
}

/* `later` are the resources after this one in its group, which depend on it. */
function resourceRow(status, resource, later, { canStart, isLocked }) {
    const { id } = resource;
    const [tone, state] = resourceLabel(status, resource);
    const dependents = [...later.map((it) => it.id), "any resource that depends on it"].join(", ").replace(/, (?=any )/, " and ");
    const clone = /:\d+$/.test(id) && !id.includes("::") ? " This applies to every instance of its clone." : "";
    const args = (action) => ["resource", action, "--", id];
    const actions = make("span", "actions",
        button({ label: "Start", question: `Start ${id}?${clone}`, args: args("start") }, !isLocked && canStart),
        button({
            label: "Restart", risk: DISRUPTIVE, args: args("restart"),
            question: `Restart ${id}? This also restarts ${dependents}, and interrupts their clients.${clone}`,
        }, !isLocked && resource.state === "started"),
        button({
            label: "Stop", risk: DISRUPTIVE, args: args("stop"),
            question: `Stop ${id}? This also stops ${dependents}. It will stay stopped, even after a reboot, until you start it.${clone}`,
        }, !isLocked && !resource.disabled));
    [...actions.children].forEach((it) => it.setAttribute("aria-label", `${it.textContent} ${id}`));
    return make("li", tone, make("span", "", id), make("span", "state", state), actions);
}

function groupCard(status, group) {
    const title = group.name ?? group.id;
    const members = status.resources.filter((resource) => resource.group === group.id);
    // The daemon refuses these commands during maintenance.
    const isLocked = isInMaintenance(status, "all", group.id, group.node);
    // The members after the first disabled one are waiting for it.
    const firstDisabled = group.health === "spare" ? null : members.find((resource) => resource.disabled);
    const rows = members.map((resource, index) =>
        resourceRow(status, resource, members.slice(index + 1), { canStart: resource === firstDisabled, isLocked }));
    const [label, where, target] = group.node === status.local
        ? ["Move away", `away from ${status.local}`, []]
        : [`Move to ${status.local}`, `to ${status.local}`, ["--to", status.local]];
    const hasFailures = status.failures.some((failure) => group.resources.includes(failure.resource));
    return card(title, groupLabel(group, members), isLocked,
        group.state !== "started" && make("p", "", group.reason),
        make("ol", "rows resources", ...rows),
        make("div", "actions",
            button({
                label, risk: DISRUPTIVE, args: ["move", ...target, "--", group.id],
                question: `Move ${title} ${where}? It will be down until it has started on the new node.`,
            }),
            maintenanceButton(status, group.id, title),
            hasFailures && button({
                label: "Clear failures", args: ["clear", "--", group.id],
                question: `Clear the failures of ${title}? It may then start again on a node where it failed.`,
            })));
}

function nodeCard(status, node) {
    const { name } = node;
    // A peer that has not been seen since this node started is not unclean, but its resources are blocked all the same.
    const isAwaited = !node.online && (node.unclean || status.resources.some((it) => it.may_be_active.includes(name)));
    const links = node.links.filter((link) => !node.local || link.state !== "up").map((link) => {
        const delay = link.rtt_us === null ? "" : `, ${(link.rtt_us / 1000).toFixed(1)} ms`;
        const [tone, state] = link.state === "up" ? ["good", `up${delay}`] : [node.shut_down ? "idle" : "bad", "down"];
        return make("li", tone, make("span", "", link.name), make("span", "state", state));
    });
    return card(name, nodeLabel(node), isInMaintenance(status, name),
        node.reason && make("p", "", node.reason),
        make("ul", "rows note", ...links),
        make("div", "actions",
            !node.witness && button(node.standby ? {
                label: "Bring online", args: ["node", "online", "--", name],
                question: `Bring ${name} back online? Groups that prefer it may fail back, which interrupts them briefly.`,
            } : {
                label: "Drain", risk: DISRUPTIVE, args: ["node", "standby", "--", name],
                question: `Drain ${name}? Its groups will move away, and it will run nothing until you bring it online, even if the other nodes fail.`,
            }),
            maintenanceButton(status, name, name),
            isAwaited && button({
                label: "Confirm power-off", risk: DESTRUCTIVE, args: ["node", "confirm-off", "--yes", "--", name],
                question: `Is ${name} really powered off? Its groups will start on another node at once. If it is still running, shared disks will be corrupted and two nodes will use the same addresses.`,
            }),
            button({
                label: "Remove node", risk: DESTRUCTIVE, args: ["node", "remove", "--", name],
                question: `Remove ${name} from the cluster? Its groups will move away, hearthd will stop there, and it will be deleted from ha.cf on the other nodes.`,
            })));
}

function header(tone, headline, text, note) {
    const summary = make("p", "summary", text);
    summary.setAttribute("role", "status");
    return make("header", tone, make("h1", "", headline), summary, note && make("p", "note", note));
}

function show(status) {
    const [tone, headline] = { ok: ["good", "Healthy"], degraded: ["warn", "Degraded"] }[status.health] ?? ["bad", "Failed"];
    const notes = [
        ...status.failures.map((it) => make("li", "bad", `${it.resource}: ${it.action} failed on ${it.node}: ${it.message}`)),
        ...status.notes.map((note) => make("li", "warn", note)),
    ];
    const attention = make("ul", "panel", ...notes);
    attention.id = "attention";
    const failBack = button({
        label: "Fail back", risk: DISRUPTIVE, args: ["move", "--back"],
        question: "Fail back all groups to their preferred nodes? Each group that moves will be down until it has restarted.",
    });
    const focused = document.activeElement?.dataset.key;
    byId("main").replaceChildren(
        header(tone, headline, status.summary, status.protection),
        ...(notes.length ? [make("h2", "", "Needs attention"), attention] : []),
        make("h2", "", "Groups"), make("ul", "cards", ...status.groups.map((group) => groupCard(status, group))),
        make("div", "actions", failBack, maintenanceButton(status, "all", "the whole cluster")),
        make("h2", "", "Nodes"), make("ul", "cards", ...status.nodes.map((node) => nodeCard(status, node))));
    restoreFocus(focused);
}

/* Shows each change of the status for as long as the page is open. */
function watchStatus() {
    streamLines(["status", "--watch", "--json"], (line) => show(JSON.parse(line)))
        .catch((error) => byId("main").replaceChildren(header("bad", "No status", error.message)))
        .finally(() => setTimeout(watchStatus, RETRY_MS));
}

/* Shows the newest events first. */
function followTimeline() {
    const list = byId("events");
    list.replaceChildren();
    streamLines(["timeline", "--follow", "--json", "--last", String(EVENTS)], (line) => {
        const event = JSON.parse(line);
        const tone = { warning: "warn", error: "bad" }[event.severity] ?? "info";
        const isNamed = event.subject === "record" || event.text.includes(event.subject);
        list.prepend(make("li", tone, make("time", "", new Date(event.wall_ms).toLocaleString()),
            make("span", "", isNamed ? event.text : `${event.subject}: ${event.text}`)));
        [...list.children].slice(EVENTS).forEach((old) => old.remove());
    }).catch(() => {}).finally(() => setTimeout(followTimeline, RETRY_MS));
}

byId("add").addEventListener("submit", (event) => {
    event.preventDefault();
    const name = byId("name").value.trim();
    const addresses = byId("ucast").value.split(/[\s,]+/).filter(Boolean).flatMap((address) => ["--ucast", address]);
    if (name) {
        confirmAndRun({
            label: "Add node", args: ["node", "add", ...addresses, "--", name],
            question: `Add ${name} to ha.cf on every node? It will join once it has the same files and hearthd is running there.`,
        });
    }
});

cockpit.transport.wait(() => { watchStatus(); followTimeline(); });

// Replaces each part of the page that has changed. Open details, filters, scroll positions and the focus are preserved.
const main = document.querySelector("main");
const link = document.getElementById("link");
const shown = new Map();

// The server sends a beat every 4 s. A node that loses power closes no connection, so only the silence reveals it.
const SILENT_MS = 13000;
const RETRY_MS = 3000;

const partsOf = (root) => [...root.querySelectorAll("header, section")];

function replace(part) {
    const old = document.getElementById(part.id);
    if (part.id === "head") {
        // A screen reader announces changes within a status element, but not a new element.
        old.className = part.className;
        [...old.children].forEach((line, index) => {
            if (line.textContent !== part.children[index].textContent) {
                line.replaceChildren(...part.children[index].childNodes);
            }
        });
        return;
    }
    if (part.id === "timeline") {
        const list = old.querySelector("ol");
        const top = list.scrollTop;
        list.replaceChildren(...part.querySelector("ol").children);
        filterEvents();
        list.scrollTop = top;
        return;
    }
    const open = [...old.querySelectorAll("details[open]")].map((details) => details.id);
    const focused = old.contains(document.activeElement) && document.activeElement.closest("[id]").id;
    old.replaceWith(part);
    open.map((id) => document.getElementById(id)).forEach((details) => details && (details.open = true));
    const again = focused && document.getElementById(focused);
    if (again) {
        (again.querySelector("summary, a") || again).focus();
    }
}

// Hides the events that do not contain the search text. page.css applies the other filters.
function filterEvents() {
    const search = document.getElementById("search");
    if (!search) {
        return;
    }
    const rows = [...document.getElementById("events").children];
    const wanted = search.value.trim().toLowerCase();
    const textOf = (row) => row.textContent.replace(row.querySelector(".cause")?.textContent ?? "", "").toLowerCase();
    rows.forEach((row) => { row.hidden = !textOf(row).includes(wanted); });
    document.getElementById("no-events").hidden = rows.some((row) => row.offsetParent !== null);
}

function show({ data }) {
    const body = new DOMParser().parseFromString(data, "text/html").body;
    const parts = partsOf(body);
    const same = parts.map((part) => part.id).join() === partsOf(main).map((part) => part.id).join();
    if (!same) {
        main.replaceChildren(...body.cloneNode(true).childNodes);
    }
    for (const part of parts) {
        const markup = part.outerHTML;
        if (same && shown.get(part.id) !== markup) {
            replace(part);
        }
        shown.set(part.id, markup);
    }
    const unhealthy = [...main.querySelectorAll("#fleet li:not(.good)")]
        .map((card) => `${card.querySelector("h3").textContent} ${card.querySelector(".state").textContent}`);
    document.title = [main.querySelector("h1").textContent, ...unhealthy].join(", ") + " - Hearth";
    link.textContent = "";
    main.className = "";
}

function lose() {
    link.textContent = "The connection to this node was lost. This page is out of date.";
    main.className = "old";
    document.title = "No connection - Hearth";
}

let events;
let timer;

function wait(span, then) {
    clearTimeout(timer);
    timer = setTimeout(then, span);
}

function follow() {
    const silent = () => {
        lose();
        follow();
    };
    events?.close();
    events = new EventSource("events");
    events.onmessage = (event) => {
        wait(SILENT_MS, silent);
        show(event);
    };
    events.addEventListener("beat", () => wait(SILENT_MS, silent));
    events.onerror = () => {
        lose();
        // The browser comes back by itself, but not after a refusal, such as that of a proxy whose server starts anew.
        if (events.readyState === EventSource.CLOSED) {
            wait(RETRY_MS, follow);
        }
    };
    wait(SILENT_MS, silent);
}

main.addEventListener("input", filterEvents);
follow();

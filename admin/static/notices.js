// Follows delayed changes: shows how each ended, and then refreshes the page, so that what is gone leaves its lists.
"use strict";
(() => {
  const box = document.querySelector("#notices");
  if (!box) return;
  const all = (selector, root = box) => [...root.querySelectorAll(selector)];
  const describe = root => all("[data-notice]", root).map(node => `${node.dataset.notice} ${node.dataset.state}`).join();
  const expire = () => all("[data-until]").forEach(node => setTimeout(() => node.remove(), Math.max(0, Number(node.dataset.until))));
  const flash = document.querySelector("main > .note.good");
  // After an action, this page may have come from another node, which learns of the change a moment later.
  let looksLeft = flash && box.hasAttribute("data-shared") ? 3 : 0, misses = 0;
  const MISSES_MAX = box.hasAttribute("data-shared") ? 10 : 0;

  const load = async () => {
    const awaited = all("[data-unfinished]");
    const answer = await fetch(`${box.dataset.source}&awaited=${awaited.map(node => node.dataset.notice)}`, { headers: { "HX-Request": "true" } });
    if (answer.status === 401) awaited.forEach(node => { node.remove(); flash?.remove(); });
    if (!answer.ok || !answer.headers.has("X-CQS-Console")) return;
    // A change is held in memory, so a server that has restarted knows nothing of it.
    const unknown = answer.headers.get("X-CQS-Unknown")?.split(",") ?? [];
    const lost = awaited.filter(node => unknown.includes(node.dataset.notice));
    misses = lost.length ? misses + 1 : 0;
    if (misses && misses <= MISSES_MAX) return;
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html").body;
    if (describe(fresh) === describe(box)) return;
    const hasEnded = awaited.some(node => !fresh.querySelector(`[data-notice="${node.dataset.notice}"][data-unfinished]`));
    const isOverdue = awaited.some(node => fresh.querySelector(`[data-notice="${node.dataset.notice}"][data-state$="False"]`));
    for (const node of lost) {
      const strip = Object.assign(document.createElement("div"), { className: "strip", role: "alert" });
      strip.append(Object.assign(document.createElement("strong"), { textContent: "The server has restarted." }), ` ${node.dataset.ifLost}`);
      box.before(strip);
    }
    box.replaceChildren(...fresh.children);
    expire();
    if (hasEnded || isOverdue) flash?.remove();
    if (hasEnded) window.cqs.renew();
  };
  const follow = async () => {
    if (!document.hidden && (looksLeft-- > 0 || box.querySelector("[data-unfinished]"))) await load().catch(() => {});
    setTimeout(follow, 1000);
  };
  expire();
  setTimeout(follow, 1000);
})();

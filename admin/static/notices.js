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
  let looksLeft = flash && box.hasAttribute("data-shared") ? 3 : 0;

  const load = async () => {
    const answer = await fetch(box.dataset.source, { headers: { "HX-Request": "true" } });
    if (answer.status === 401) all("[data-unfinished]").forEach(node => node.remove());
    if (!answer.ok || !answer.headers.has("X-CQS-Console")) return;
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html").body;
    if (describe(fresh) === describe(box)) return;
    const hasEnded = all("[data-unfinished]").some(node => fresh.querySelector(`[data-notice="${node.dataset.notice}"][data-finished]`));
    box.replaceChildren(...fresh.children);
    expire();
    if (hasEnded) { flash?.remove(); window.cqs.renew(); }
  };
  const follow = async () => {
    if (!document.hidden && (looksLeft-- > 0 || box.querySelector("[data-unfinished]"))) await load().catch(() => {});
    setTimeout(follow, 1000);
  };
  expire();
  setTimeout(follow, 1000);
})();

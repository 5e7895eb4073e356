// Returns the faults of the page's layout as sentences: texts that overlap, texts that leave their card or the window or
// are cut without an ellipsis, and scrolling. Only a narrow window may scroll, and only downwards.
(() => {
  const faults = [];
  const { scrollWidth, clientWidth, scrollHeight, clientHeight } = document.documentElement;
  if (scrollWidth > clientWidth) faults.push(`the page is ${scrollWidth} wide`);
  const isWide = clientWidth >= 1280;
  if (isWide && scrollHeight > clientHeight) faults.push(`the page is ${scrollHeight} high`);

  const texts = [];
  const walker = document.createTreeWalker(document.querySelector("dialog[open]") ?? document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode, parent = node.parentElement, words = node.textContent.trim().slice(0, 40);
    // A narrow window scrolls the cards under the story's buttons.
    if (!words || (!isWide && parent.closest(".controls"))) continue;
    const range = document.createRange();
    range.selectNode(node);
    for (const whole of range.getClientRects()) {
      // The box of a line is higher than its letters.
      const box = { left: whole.left, right: whole.right, top: whole.top + whole.height / 5, bottom: whole.bottom - whole.height / 5 };
      for (let outer = parent; outer !== document.body; outer = outer.parentElement) {
        const style = getComputedStyle(outer), limit = outer.getBoundingClientRect();
        const sticksOut = box.left < limit.left - 1 || box.right > limit.right + 1 || box.top < limit.top - 1 || box.bottom > limit.bottom + 1;
        if (!sticksOut || box.left >= box.right || box.top >= box.bottom) continue;
        if (style.textOverflow === "ellipsis" || style.webkitLineClamp !== "none" || style.overflowY === "auto") {
          Object.assign(box, { left: Math.max(box.left, limit.left), right: Math.min(box.right, limit.right) });
          Object.assign(box, { top: Math.max(box.top, limit.top), bottom: Math.min(box.bottom, limit.bottom) });
        } else if (style.overflow === "hidden" || outer.matches(".card, button")) {
          faults.push(`"${words}" leaves ${outer.localName}.${outer.classList}`);
        }
      }
      if (box.left < box.right && box.top < box.bottom) texts.push({ ...box, words, node });
    }
  }
  texts.forEach((one, i) => texts.slice(i + 1).forEach(other => {
    const across = Math.min(one.right, other.right) - Math.max(one.left, other.left);
    const down = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
    if (one.node !== other.node && across > 1 && down > 1) faults.push(`"${one.words}" overlaps "${other.words}"`);
  }));
  return faults;
})()

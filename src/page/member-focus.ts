// A view of the members has the focus as a whole, and marks its selected member. When the selection ends,
// that member's element takes the focus, so that the keyboard continues from there.

/** Returns the board or the list, whichever is shown. */
export function findMemberView(): HTMLElement | null {
  return document.querySelector(".members :is(.board, .rows)");
}

/** Focuses a member's element, or the view if the member is filtered or scrolled out of it. */
export function focusMember(name: string): void {
  const view = findMemberView();
  const element = view?.querySelector<HTMLElement>(`[data-member="${CSS.escape(name)}"]`);
  if (!element) {
    view?.focus();
    return;
  }
  element.tabIndex = -1;
  element.addEventListener("blur", () => element.removeAttribute("tabindex"), { once: true });
  element.focus();
}

/** Returns the member whose element has received a key, if any. */
export function getFocusedMember({ target }: KeyboardEvent): string | undefined {
  return target instanceof HTMLElement ? target.dataset.member : undefined;
}

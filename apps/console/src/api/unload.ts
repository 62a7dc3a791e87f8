const reasons = new Set<() => boolean>();
let isLeaving = false;

/** Makes the browser ask before it closes or reloads the page, whenever `hasWork` is true. */
export const askBeforeUnload = (hasWork: () => boolean): void => void reasons.add(hasWork);

export const hasOpenWork = (): boolean => [...reasons].some((hasWork) => hasWork());

/** Loads a page without any question, also that of an unsaved draft. */
export function leaveTo(url: string): void {
  isLeaving = true;
  location.assign(url);
}

// Added before the listener of the router, which asks for drafts.
addEventListener('beforeunload', (event) => {
  if (isLeaving) event.stopImmediatePropagation();
  else if (hasOpenWork()) event.preventDefault();
});

import { Cell } from './cell.js';

export interface Notification {
  readonly id: number;
  readonly tone: 'good' | 'warning';
  readonly text: string;
}

const SUCCESS_SHOWN_MS = 5000;
const STATE_SHOWN_MS = 15_000;
const STATE_REPEATED_MS = 300_000;

export const notifications = new Cell<readonly Notification[]>([]);
let lastId = 0;

/** Shows a message in the corner. A warning stays until the user dismisses it. */
export function notify(text: string, tone: Notification['tone'] = 'good', shownMs = tone === 'good' ? SUCCESS_SHOWN_MS : undefined): void {
  const id = ++lastId;
  notifications.set([...notifications.get().filter((shown) => shown.text !== text), { id, tone, text }].slice(-5));
  if (shownMs !== undefined) setTimeout(() => dismiss(id), shownMs);
}

const recentStates = new Set<string>();

/** For a warning that every poll repeats while its cause lasts, such as a member that is away. */
export function notifyOfState(text: string): void {
  if (recentStates.has(text)) return;
  recentStates.add(text);
  setTimeout(() => recentStates.delete(text), STATE_REPEATED_MS);
  notify(text, 'warning', STATE_SHOWN_MS);
}

export const dismiss = (id: number): void => notifications.set(notifications.get().filter((shown) => shown.id !== id));

import { Cell } from './cell.js';

export interface Notification {
  readonly id: number;
  readonly tone: 'good' | 'warning';
  readonly text: string;
}

const SUCCESS_SHOWN_MS = 5000;

export const notifications = new Cell<readonly Notification[]>([]);
let lastId = 0;

/** Shows a message in the corner. A warning stays until the user dismisses it. */
export function notify(text: string, tone: Notification['tone'] = 'good'): void {
  const id = ++lastId;
  notifications.set([...notifications.get().filter((shown) => shown.text !== text), { id, tone, text }].slice(-5));
  if (tone === 'good') setTimeout(() => dismiss(id), SUCCESS_SHOWN_MS);
}

export const dismiss = (id: number): void => notifications.set(notifications.get().filter((shown) => shown.id !== id));

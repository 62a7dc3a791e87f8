import { Cell } from '../../api/cell.js';
import { request } from '../../api/requests.js';

export const REBOOT_URL = '/1.0/x-reboot';
const DISMISSED_KEY = 'incus.reboot.dismissed';

/** The rows of the ended reboot that the user has dismissed, as JSON. */
export const dismissedReboot = new Cell(localStorage.getItem(DISMISSED_KEY));

export function dismissReboot(rows: string): void {
  localStorage.setItem(DISMISSED_KEY, rows);
  dismissedReboot.set(rows);
}

export async function beginReboot(members: readonly string[]): Promise<void> {
  await request('POST', REBOOT_URL, { members });
  // This one may end with the same rows.
  dismissReboot('');
}

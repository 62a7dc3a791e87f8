import type { ClientOptions } from '@incus/client/incus-client.js';
import { clearProgress } from '../output/progress.js';
import { printWarning } from '../output/stdio.js';
import { USER_AGENT } from '../version.js';
import { isLooking } from './looking.js';

function onWarning(text: string): void {
  clearProgress();
  printWarning(text);
}

let writes = 0;

/** How many requests that may change something the servers have accepted from this process. */
export const acceptedWrites = (): number => writes;

/** Options for every connection that the command line makes. */
export const CLIENT_OPTIONS: ClientOptions = { userAgent: USER_AGENT, isLooking, onWarning, onWrite: () => void writes++ };

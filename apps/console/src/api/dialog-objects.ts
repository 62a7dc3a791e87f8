import type { SeenObjects } from '@incus/client/seen-objects.js';
import { Cell } from './cell.js';

/** While a dialog is open: the objects that were on the screen when it opened, and those that were read since. */
export const dialogObjects = new Cell<SeenObjects | undefined>(undefined);

import { Cell } from '../api/cell.js';
import { askBeforeUnload } from '../api/unload.js';

/** A shell or text console that stays open while the user is on other pages. */
export interface OpenTerminal {
  readonly title: string;
  /** The page that shows it, with its project. */
  readonly link: string;
  readonly state: Cell<{ readonly phase: string }>;
  /** Ends the session, and removes it from {@link terminals}. */
  close(): void;
}

export const terminals = new Cell<readonly OpenTerminal[]>([]);

askBeforeUnload(() => terminals.get().some(({ state }) => state.get().phase !== 'ended'));

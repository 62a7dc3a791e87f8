import type { Operation } from '@incus/api/server/operation.js';
import { isatty } from 'node:tty';
import { printRaw } from './stdio.js';
import { terminalSize } from './terminal.js';
import { visibleLine } from './visible-text.js';

const TICK_MS = 1000;

/** The progress that was drawn last. */
let latest: Progress | undefined;

const remember = (progress: Progress): void => void (latest = progress);

/** Makes room for a message on the terminal. The next update draws the progress again. */
export const clearProgress = (): void => latest?.clear();

/**
 * One line that is overwritten with the newest state of long work. Silent when asked to be quiet and where standard
 * output is no terminal (stock means that too, but prints).
 */
export class Progress {
  private shownLength = 0;
  private finished = false;
  private readonly silent: boolean;
  private warnedUntilMs = 0;
  private state = '';
  private startedMs: number | undefined;
  private timer: NodeJS.Timeout | undefined;

  /** @param label Puts a state into words, for example `Retrieving image: 10%`. */
  constructor(
    private readonly quiet: boolean,
    private readonly label: (state: string) => string = (state) => state,
  ) {
    this.silent = quiet || !isatty(1);
  }

  /** For work whose steps can be long and silent: shows the activity at once, with the time so far. Call `done` at the end. */
  static timed(quiet: boolean, activity: string): Progress {
    const progress = new Progress(quiet, (state) => `${activity}: ${state}`);
    progress.startedMs = performance.now();
    if (progress.visible) progress.tick();
    return progress;
  }

  private tick(): void {
    this.update(this.state);
    this.timer = setTimeout(() => this.tick(), TICK_MS);
  }

  /** False when nobody would see it; then there is no need to listen for events either. */
  get visible(): boolean {
    return !this.silent;
  }

  update(state: string): void {
    this.state = state;
    if (this.silent || this.finished || Date.now() < this.warnedUntilMs) return;
    const elapsed = this.startedMs === undefined ? '' : `${Math.floor((performance.now() - this.startedMs) / 1000)}s`;
    this.overwrite(this.label([state, elapsed].filter((part) => part !== '').join(', ')));
  }

  /** Shows the state of an operation: the first of its metadata that is named `…_progress`. */
  readonly updateFrom = (operation: Operation): void => {
    const state = Object.entries(operation.metadata ?? {}).find(([key]) => key.endsWith('_progress'))?.[1];
    if (typeof state === 'string') this.update(state);
  };

  /** Replaces the state by a remark for a while. */
  warn(text: string, durationMs: number): void {
    if (this.finished) return;
    this.warnedUntilMs = Date.now() + durationMs;
    this.overwrite(text);
  }

  /** Clears the line and prints the outcome, if there is one to print; the outcome is not only for terminals. */
  done(text = ''): void {
    if (this.finished) return;
    this.finished = true;
    clearTimeout(this.timer);
    const shown = this.quiet ? '' : visibleLine(text);
    if (shown === '' && this.shownLength === 0) return;
    printRaw(`${this.blank(shown.length)}\r${shown === '' ? '' : `${shown}\n`}`);
  }

  clear(): void {
    if (!this.finished && this.shownLength > 0) printRaw(`${this.blank(0)}\r`);
  }

  private overwrite(text: string): void {
    remember(this);
    const shown = this.fitted(visibleLine(text));
    if (shown === '' && this.shownLength === 0) return;
    printRaw(`${this.blank(shown.length)}\r${shown}`);
    this.shownLength = Math.max(this.shownLength, shown.length);
  }

  private blank(length: number): string {
    return length > this.shownLength ? '' : `\r${' '.repeat(this.shownLength)}`;
  }

  /** A line that does not fit is cut: it would scroll. A terminal that does not know its size reports 0. */
  private fitted(text: string): string {
    const width = terminalSize(1)?.width ?? 0;
    return width > 0 ? text.slice(0, width - 1) : text;
  }
}

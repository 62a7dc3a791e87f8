import { dirname } from 'node:path';
import { closeSync, ftruncateSync, mkdirSync, openSync, writeSync } from '../lanes/blocking.js';

/** A file that is appended to and never synced. No method throws. */
export interface LogFile {
  onFailure: (error: Error) => void;
  /** Called when there is room again, with the number of texts that were dropped. */
  onLoss: (count: number) => void;
  write(text: string): void;
  /** Empties the file first. */
  replace(text: string): void;
  /** Synchronous, so that it also works while the process exits. */
  close(): void;
}

/** Waits for its disk. For offline commands, and a daemon on fake drivers that has no sidecar; others use a `LogProcess`. */
export class DirectLogFile implements LogFile {
  onFailure: LogFile['onFailure'] = () => undefined;
  onLoss: LogFile['onLoss'] = () => undefined;
  private descriptor: number | undefined;
  private lost = 0;

  /** @param target A path, or a descriptor of this process. @throws If the file cannot be opened */
  constructor(private readonly target: string | number) {
    if (typeof target === 'string') mkdirSync(dirname(target), { recursive: true });
    this.opened();
  }

  write(text: string): void {
    try {
      writeSync(this.opened(), text);
    } catch (error) {
      if (this.lost++ === 0) this.onFailure(error as Error);
      return;
    }
    const { lost } = this;
    this.lost = 0;
    if (lost > 0) this.onLoss(lost);
  }

  replace(text: string): void {
    try {
      ftruncateSync(this.opened());
    } catch (error) {
      this.onFailure(error as Error);
    }
    this.write(text);
  }

  close(): void {
    if (this.descriptor !== undefined) closeSync(this.descriptor);
    this.descriptor = undefined;
  }

  private opened(): number {
    if (typeof this.target === 'number') return this.target;
    this.descriptor ??= openSync(this.target, 'a', 0o600);
    return this.descriptor;
  }
}

import { basename, dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type FSWatcher, watch } from '../../host/lanes/blocking.js';

/** dnsmasq empties its lease file and writes it again. */
const WRITTEN_MS = 10;
/** A file that still looks cut off after this long is taken as it is. */
const DOUBT_MS = 300;

/** Reads a lease file between two writes of dnsmasq. */
export class LeaseReader {
  private last = '';

  /** @param isWorking Whether dnsmasq may be writing. If not, an empty file has no leases. */
  constructor(
    private readonly read: () => string,
    private readonly isWorking: () => boolean,
  ) {}

  /** Waits for the end of a write. */
  async whole(): Promise<string> {
    for (let waitedMs = 0; waitedMs < DOUBT_MS; waitedMs += WRITTEN_MS) {
      if (this.refresh()) return this.last;
      await delay(WRITTEN_MS);
    }
    return this.read();
  }

  /** For callers that cannot wait. During a write it returns the last whole content that was read. */
  latest(): string {
    this.refresh();
    return this.last;
  }

  /** @returns False during a write. */
  private refresh(): boolean {
    let text = this.read();
    if (!text.endsWith('\n')) {
      if (this.isWorking()) return false;
      // The write may have ended just after the first read.
      text = this.read();
      if (!text.endsWith('\n') && this.isWorking()) return false;
    }
    this.last = text;
    return true;
  }
}

/** Reports the content of a lease file after dnsmasq has changed it. */
export class LeaseWatch {
  private readonly watcher: FSWatcher;
  private due: NodeJS.Timeout | undefined;
  private isClosed = false;

  constructor(
    path: string,
    private readonly reader: LeaseReader,
    private readonly changed: (text: string) => void,
    failed: (error: unknown) => void,
  ) {
    this.watcher = watch(dirname(path), { persistent: false }, (_, name) => {
      if (name === basename(path)) this.due ??= setTimeout(() => void this.report().catch(failed), WRITTEN_MS).unref();
    }).on('error', failed);
  }

  close(): void {
    this.isClosed = true;
    clearTimeout(this.due);
    this.watcher.close();
  }

  private async report(): Promise<void> {
    this.due = undefined;
    const text = await this.reader.whole();
    if (!this.isClosed) this.changed(text);
  }
}

import { setTimeout as pause } from 'node:timers/promises';
import { conflict } from '@incus/base/fault.js';

/** A client may have disconnected just before its next request, and the news may still be on its way from another member. */
const GRACE_MS = 500;

/** Marks an instance or a volume as in use by NBD clients. A session can last for hours, so conflicting work fails instead of waiting. */
export class NbdLock {
  /** The last client is gone, and the server is shutting down. */
  isEnding = false;
  release = (): void => undefined;
  readonly released = new Promise<void>((resolve) => (this.release = resolve));

  /** @param subject Such as `Instance "v1"`. */
  constructor(private readonly subject: string) {}

  /** Waits for a session that is ending. @throws Fault `conflict` for one that continues */
  async requireReleased(): Promise<void> {
    await Promise.race([this.released, pause(GRACE_MS)]);
    if (!this.isEnding) throw conflict(`${this.subject} is in use by an NBD client. Disconnect the client first`);
    await this.released;
  }
}

import { ProcessBroker } from './process-broker.js';

/** Pause before a broker that was lost is replaced. */
const PAUSE_MS = 1_000;

/** Keeps one broker running. */
export class BrokerKeeper {
  private broker: ProcessBroker | undefined;
  private isWanted = false;

  /** @param prepare Gets each new broker before it starts a program. */
  constructor(private readonly prepare: (pid: number) => void) {}

  get usable(): ProcessBroker | undefined {
    return this.broker?.usable === true ? this.broker : undefined;
  }

  async open(sidecarPath: string, socketPath: string): Promise<void> {
    this.isWanted = true;
    const reopen = (): void => {
      const again = (): void => void (this.isWanted && this.open(sidecarPath, socketPath).catch(reopen));
      setTimeout(again, PAUSE_MS).unref();
    };
    const opened = await ProcessBroker.open(sidecarPath, socketPath, reopen);
    try {
      this.prepare(opened.pid);
      if (this.isWanted) this.broker = opened;
    } finally {
      if (this.broker !== opened) opened.close();
    }
  }

  close(): void {
    this.isWanted = false;
    this.usable?.close();
    this.broker = undefined;
  }
}

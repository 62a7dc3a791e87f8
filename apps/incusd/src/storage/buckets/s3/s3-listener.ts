import { Inject, Injectable } from '@nestjs/common';
import { invalid, messageOf } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { Locks } from '@incus/base/locks.js';
import { listenFor } from '@incus/drivers/host/kernel/confined-server.js';
import { parseListenAddress } from '../../../core/http/listeners.js';
import { Log } from '../../../core/log.js';
import { Retries } from '../../../core/retries.js';
import { OpenBuckets } from '../core/open-buckets.js';
import { LocalSetup } from './local-setup.js';
import { S3Process } from './s3-process.js';

export const BUCKETS_ADDRESS = 'core.storage_buckets_address';
const DEFAULT_PORT = 9000;
/** A process that ends sooner is replaced only after a pause. */
const STEADY_MS = 1000;

function bind(text: string): Promise<number> {
  const { host, port } = parseListenAddress(text, DEFAULT_PORT);
  return listenFor(host === '' ? { port } : { host, port });
}

/** Keeps one S3 process at `core.storage_buckets_address` (decision 71). */
@Injectable()
export class S3Listener {
  private address = '';
  private current: S3Process | undefined;
  private readonly locks = new Locks();
  private readonly restarts = new Retries<'s3'>((_key, error) => this.log.error({ err: error }, 'could not restart the S3 server'));

  constructor(
    @Inject(LocalSetup) private readonly setup: LocalSetup,
    @Inject(OpenBuckets) private readonly buckets: OpenBuckets,
    @Log private readonly log: Log,
  ) {}

  /** Undefined while no process runs. */
  get pid(): number | undefined {
    return this.current?.pid;
  }

  /** Empty while it does not listen. */
  urlOf(bucket: string): string {
    if (this.current === undefined) return '';
    const { host, port } = parseListenAddress(this.address, DEFAULT_PORT);
    return `https://${joinHostPort(host || '::', port)}/${bucket}`;
  }

  /** Ends the connections to the former address. @param text Empty: nowhere. @throws Fault `invalid`; the former address then stays */
  listenOn(text: string): Promise<void> {
    return this.locks.run('address', async () => {
      if (text === this.address) return;
      try {
        const listener = text === '' ? undefined : await this.bindBeside(text);
        await this.stopProcess();
        if (listener !== undefined) await this.startProcess(listener);
        this.address = text;
      } catch (error) {
        // It runs when this lock is free.
        void this.restarts.run('s3', () => this.restart());
        throw invalid(`Cannot listen on ${text} for storage buckets: ${messageOf(error)}`);
      }
    });
  }

  async stop(): Promise<void> {
    await this.restarts.stop();
    await this.listenOn('');
  }

  /** The former address may cover the new one. */
  private async bindBeside(text: string): Promise<number> {
    try {
      return await bind(text);
    } catch (error) {
      const [former, next] = [this.address || text, text].map((one) => parseListenAddress(one, DEFAULT_PORT).port);
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE' || former !== next) throw error;
      await this.stopProcess();
      return bind(text);
    }
  }

  private async startProcess(listener: number): Promise<void> {
    const [started, startedMs] = [await S3Process.start(listener, this.setup), performance.now()];
    this.current = this.buckets.server = started;
    const unwatch = this.setup.watch(() => void started.syncSetup());
    void started.ended.then((reason) => {
      unwatch();
      if (this.buckets.server === started) this.buckets.server = undefined;
      if (this.current !== started) return;
      this.current = undefined;
      this.log.error({ reason }, 'the S3 server has ended; restarting it');
      if (performance.now() - startedMs < STEADY_MS) this.restarts.later('s3', () => this.restart());
      else void this.restarts.run('s3', () => this.restart());
    });
  }

  private restart(): Promise<void> {
    return this.locks.run('address', async () => {
      if (this.current === undefined && this.address !== '') await this.startProcess(await bind(this.address));
    });
  }

  /** Two processes must never have the same bucket. */
  private async stopProcess(): Promise<void> {
    const { current } = this;
    this.current = undefined;
    await current?.stop();
  }
}

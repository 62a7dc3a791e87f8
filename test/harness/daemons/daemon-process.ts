import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { asShortLived } from '../../fixtures/short-lived.js';
import { until } from '../../fixtures/until.js';
import { Api } from './api-call.js';

const LOG_MAX = 1000;

export interface DaemonOptions {
  /** `INCUS_DIR`. */
  readonly dir: string;
  readonly program: string;
  readonly flags: readonly string[];
  /** Program and arguments that run it on its machine. */
  readonly on: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** One `incusd` on one machine, from start to start. */
export class DaemonProcess {
  readonly api: Api;
  private child: ChildProcess | undefined;
  private isExpectedToEnd = false;
  isPaused = false;
  /** What it ended of, when nobody had ended it. */
  readonly ownEnds: string[] = [];

  constructor(private readonly options: DaemonOptions) {
    this.api = new Api(join(options.dir, 'unix.socket'));
  }

  get isRunning(): boolean {
    return this.child !== undefined && this.child.exitCode === null && this.child.signalCode === null;
  }

  get pid(): number {
    return this.child?.pid ?? 0;
  }

  /** Does not wait. */
  start(): void {
    const { dir, program, flags, on, environment } = this.options;
    // Of the last one: who connects before the new one listens shall be refused, not wait.
    rmSync(join(dir, 'unix.socket'), { force: true });
    const output = openSync(join(dir, 'daemon.out'), 'a');
    const [first, ...rest] = [...on, program, '--logfile', join(dir, 'daemon.log'), ...flags];
    if (first === undefined) throw new Error('there is a program');
    const env = asShortLived({ ...process.env, ...environment, INCUS_DIR: dir });
    const child = spawn(first, rest, { env, stdio: ['ignore', output, output] });
    closeSync(output);
    this.child = child;
    this.isExpectedToEnd = false;
    child.once('exit', (code, signal) => {
      if (!this.isExpectedToEnd) this.ownEnds.push(`ended by itself (${code ?? signal}): ${this.lastWords}`);
    });
  }

  async ready(timeoutMs: number): Promise<void> {
    await until(
      async () => {
        if (!this.isRunning) throw new Error(`the daemon ended: ${this.lastWords}`);
        return (await this.api.call('GET', '/internal/ready', { timeoutMs: 2000 }).catch(() => undefined))?.status === 200;
      },
      timeoutMs,
      `a daemon to be ready: ${this.lastWords}`,
    );
  }

  pause(): void {
    this.isPaused = true;
    this.child?.kill('SIGSTOP');
  }

  resume(): void {
    this.isPaused = false;
    this.child?.kill('SIGCONT');
  }

  async end(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const { child } = this;
    this.isPaused = false;
    if (child === undefined || !this.isRunning) return;
    this.isExpectedToEnd = true;
    const gone = once(child, 'exit');
    child.kill(signal);
    if (signal === 'SIGTERM') child.kill('SIGCONT');
    await gone;
  }

  /** What it wrote to stderr, and why it ended, if it did. */
  get lastWords(): string {
    const text = (name: string): string => {
      const path = join(this.options.dir, name);
      return existsSync(path) ? readFileSync(path, 'utf8') : '';
    };
    const fatal = text('daemon.log')
      .split('\n')
      .filter((line) => line.startsWith('{"level":60'));
    return [text('daemon.out').slice(-LOG_MAX), ...fatal.slice(-1)].filter((part) => part !== '').join('\n');
  }
}

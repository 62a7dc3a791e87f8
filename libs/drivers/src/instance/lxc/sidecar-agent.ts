import { createInterface } from 'node:readline';
import { start, type RunningProcess, ESSENTIAL } from '../../host/programs/process.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';

/** An interface of a container's network namespace as the agent prints it. */
export interface AgentInterface {
  readonly flags: number;
  readonly mtu: number;
  /** Index of the other end of a veth pair, in the namespace where that is; 0 without. */
  readonly peer: number;
  readonly hwaddr: string;
  /** Bytes, packets, errors, dropped. */
  readonly received: readonly [number, number, number, number];
  readonly sent: readonly [number, number, number, number];
  readonly addresses: readonly (readonly [family: 'inet' | 'inet6', address: string, prefix: number])[];
}

export type AgentCounters = Pick<AgentInterface, 'received' | 'sent'>;

/** What the agent sees of a container at one moment. */
export interface AgentLook<Interface = AgentInterface> {
  readonly interfaces: Readonly<Record<string, Interface>>;
  /** Content of the files asked for, in that order; null where there was nothing to read. */
  readonly files: readonly (string | null)[];
}

interface Watch {
  readonly process: ProcessIdentity;
  readonly gone: () => void;
}

/** Pause before an agent that ended is started again, in milliseconds: one that cannot run must not spin. */
const RESTART_PAUSE_MS = 500;

/**
 * The daemon's one long-running `incus-sidecar agent`. It holds a pidfd per watched process, so an end is known at once
 * without polling, and looks into network namespaces without a process per question.
 *
 * 1. Every watch ends with exactly one call of `gone`, or with its cancellation.
 * 2. An agent that dies is replaced and told all watches again.
 */
export class SidecarAgent {
  private running: RunningProcess | undefined;
  private closed = false;
  private lastId = 0;
  private readonly watches = new Map<number, Watch>();
  private readonly questions = new Map<number, (answer: string | undefined) => void>();

  constructor(private readonly sidecarPath: string) {}

  async open(): Promise<void> {
    const agent = await start([this.sidecarPath, 'agent'], { ...ESSENTIAL, env: {} });
    const openedAt = performance.now();
    this.running = agent;
    createInterface({ input: agent.stdout }).on('line', (line) => this.hear(line));
    agent.stderr.resume();
    const lose = (): void => this.lose(agent, openedAt);
    void agent.exited.then(lose, lose);
    for (const [id, watch] of this.watches) this.tellWatch(id, watch.process);
  }

  close(): void {
    this.closed = true;
    this.running?.stdin.end();
    this.running = undefined;
    this.failQuestions();
  }

  /** Calls `gone` once, when the process has ended; at once when it already has. @returns how to stop watching. */
  watch(process: ProcessIdentity, gone: () => void): () => void {
    const id = ++this.lastId;
    this.watches.set(id, { process, gone });
    this.tellWatch(id, process);
    return () => {
      if (this.watches.delete(id)) this.tell(`unwatch ${id}`);
    };
  }

  /**
   * Interfaces of a container and the content of files, such as those of its cgroups.
   * @returns undefined when the process or the agent is gone.
   */
  look(process: ProcessIdentity, files: readonly string[]): Promise<AgentLook | undefined> {
    return this.ask('look', process, files);
  }

  /** As {@link look}, with only the counters of interfaces. For those the agent need not enter the container's network. */
  measure(process: ProcessIdentity, files: readonly string[]): Promise<AgentLook<AgentCounters> | undefined> {
    return this.ask('measure', process, files);
  }

  private ask<Answer>(order: 'look' | 'measure', process: ProcessIdentity, files: readonly string[]): Promise<Answer | undefined> {
    return new Promise((resolve, reject) => {
      if (this.running === undefined) return resolve(undefined);
      const id = ++this.lastId;
      this.questions.set(id, (answer) => {
        try {
          resolve(answer === undefined || answer === '' ? undefined : (JSON.parse(answer) as Answer));
        } catch (error) {
          reject(error as Error);
        }
      });
      this.tell(`${order} ${id} ${process.pid} ${process.startTicks} ${files.join(' ')}`);
    });
  }

  private tellWatch(id: number, process: ProcessIdentity): void {
    this.tell(`watch ${id} ${process.pid} ${process.startTicks}`);
  }

  /** The orders of one turn leave in one write: a scrape has one for each container. */
  private tell(line: string): void {
    const orders = this.running?.stdin;
    if (orders?.writableCorked === 0) {
      orders.cork();
      process.nextTick(() => orders.uncork());
    }
    orders?.write(`${line}\n`);
  }

  private hear(line: string): void {
    const [kind, word] = line.split(' ', 2);
    const id = Number(word);
    if (kind === 'gone') {
      const watch = this.watches.get(id);
      this.watches.delete(id);
      watch?.gone();
    } else if (kind === 'look') {
      const answer = this.questions.get(id);
      this.questions.delete(id);
      answer?.(line.slice(`look ${id} `.length));
    }
  }

  private lose(agent: RunningProcess, openedAt: number): void {
    // The process may still run, although its exit can no longer be reported.
    agent.stdin.end();
    if (this.running !== agent) return;
    this.running = undefined;
    this.failQuestions();
    const restart = (): void => {
      if (this.closed) return;
      // Until the agent is restarted, every request to it fails with an error.
      this.open().catch(() => setTimeout(restart, RESTART_PAUSE_MS).unref());
    };
    setTimeout(restart, performance.now() - openedAt < RESTART_PAUSE_MS ? RESTART_PAUSE_MS : 0).unref();
  }

  private failQuestions(): void {
    for (const answer of this.questions.values()) answer(undefined);
    this.questions.clear();
  }
}

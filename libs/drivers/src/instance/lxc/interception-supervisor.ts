import { Fault, messageOf } from '@incus/base/fault.js';
import { isRunning, type ProcessIdentity, signalProcess } from '../../host/kernel/detached.js';
import { ifPresent } from '../../host/files/if-present.js';
import { run } from '../../host/programs/process.js';
import type { RunRecord } from '../run-record.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readFile, rename, writeFile } from '../../host/lanes/files.js';
import { interceptionPolicy } from './interception.js';
import type { InstanceFiles } from './lxc-start.js';
import type { SidecarAgent } from './sidecar-agent.js';

/** Pauses before a supervisor is started again, in milliseconds: after it died, and after its start failed. */
const RESTART_PAUSE_MS = 200;
const RETRY_PAUSE_MS = 5_000;

/** How long the clean-up of a container waits for its supervisor, in milliseconds. It usually takes about one. */
const END_WAIT_MS = 2_000;

/**
 * Keeps `incus-sidecar intercept` running for one container. That process outlives the daemon and ends with the container. While it is
 * missing, the container's intercepted calls wait.
 */
export class InterceptionSupervisor {
  private process: ProcessIdentity | undefined;
  private gone: Promise<void> = Promise.resolve();
  private starting: Promise<void> | undefined;
  private timer: NodeJS.Timeout | undefined;
  private isClosed = false;

  private constructor(
    private readonly files: InstanceFiles,
    private readonly record: RunRecord,
    private readonly groups: readonly string[],
    private readonly agent: SidecarAgent,
  ) {}

  /**
   * @param groups The container's cgroups, as `joinableGroups` returns them.
   * @returns Undefined if the container was started without interception.
   */
  static of(files: InstanceFiles, record: RunRecord, groups: readonly string[], agent: SidecarAgent): InterceptionSupervisor | undefined {
    return existsSync(files.interceptPolicy) ? new InterceptionSupervisor(files, record, groups, agent) : undefined;
  }

  /** Resolves when the process runs, or the container has stopped. @throws Fault `internal` */
  async ensure(): Promise<void> {
    if (this.process !== undefined && isRunning(this.process)) return;
    this.starting ??= this.findOrStart().finally(() => (this.starting = undefined));
    await this.starting;
  }

  /** Like {@link ensure}, but a failure goes to the instance's `intercept.log`, and the start is tried again. */
  keepRunning(): void {
    this.ensure().catch(async (error: unknown) => {
      this.later(RETRY_PAUSE_MS);
      // With a full disk, `exec` still reports the error.
      await writeFile(this.files.interceptLog, `${messageOf(error)}\n`, { mode: 0o640 }).catch(() => undefined);
    });
  }

  /** Takes effect with the next call. */
  async allow(config: Readonly<Record<string, string>>): Promise<void> {
    const [path, policy] = [this.files.interceptPolicy, interceptionPolicy(config)];
    if ((await readFile(path, 'utf8')) === policy) return;
    await writeFile(`${path}.new`, policy, { mode: 0o600 });
    await rename(`${path}.new`, path);
  }

  /** Stops watching. The process goes on. */
  close(): void {
    this.isClosed = true;
    clearTimeout(this.timer);
  }

  /** Call when the container has stopped: the process keeps its cgroups busy. */
  async ended(): Promise<void> {
    this.close();
    const end = (): Promise<unknown> => Promise.race([this.gone, new Promise((resolve) => setTimeout(resolve, END_WAIT_MS).unref())]);
    // It first gets time to kill its workers. In a frozen cgroup, it cannot end by itself.
    await end();
    if (this.process !== undefined && signalProcess(this.process, 'SIGKILL')) await end();
  }

  private async findOrStart(): Promise<void> {
    const process = (await this.recorded()) ?? (await this.start());
    if (process === undefined) return;
    this.process = process;
    this.gone = new Promise<void>((resolve) => this.agent.watch(process, resolve)).then(() => this.later(RESTART_PAUSE_MS));
  }

  private async start(): Promise<ProcessIdentity | undefined> {
    const { init, monitor } = this.record;
    const { sidecarPath, dir, interceptLog } = this.files;
    const processes = [init, monitor].flatMap(({ pid, startTicks }) => [String(pid), startTicks]);
    const { exitCode, stderr } = await run([sidecarPath, 'intercept', dir, interceptLog, ...processes, ...this.groups]);
    const process = exitCode === 0 ? await this.recorded() : undefined;
    if (process !== undefined || !isRunning(init)) return process;
    throw new Fault('internal', `Failed to start system call interception: ${stderr.trim() || 'its supervisor ended at once'}`);
  }

  private async recorded(): Promise<ProcessIdentity | undefined> {
    const [, pid, startTicks] = /^(\d+) (\d+)\n$/.exec((await ifPresent(readFile(this.files.interceptRecord, 'utf8'))) ?? '') ?? [];
    const process = startTicks === undefined ? undefined : { pid: Number(pid), startTicks };
    return process !== undefined && isRunning(process) ? process : undefined;
  }

  private later(pauseMs: number): void {
    clearTimeout(this.timer);
    if (!this.isClosed && isRunning(this.record.init)) this.timer = setTimeout(() => this.keepRunning(), pauseMs).unref();
  }
}

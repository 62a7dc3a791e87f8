import { Fault, messageOf } from '@incus/base/fault.js';
import { isRunning, type ProcessIdentity, signalProcess } from '../../host/kernel/detached.js';
import { ifPresent } from '../../host/files/if-present.js';
import { run } from '../../host/programs/process.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readFile, writeFile } from '../../host/lanes/files.js';
import { leaveService } from '../../host/programs/own-protection.js';
import { type ApplicationFiles, asStarted } from './application-files.js';
import { dhcpCommand, dhcpComplaint, saveDhcpCommand } from './application-network.js';
import type { SidecarAgent } from './sidecar-agent.js';

/** Pauses before a client is started again, in milliseconds: after it died, and after its start failed. */
const RESTART_PAUSE_MS = 1_000;
const RETRY_PAUSE_MS = 5_000;

/** Keeps `incus-sidecar dhcp` running for one application container. LXC starts the first one. It outlives the daemon. */
export class DhcpClient {
  /** One change at a time, so that there are never two clients. */
  private queue: Promise<unknown> = Promise.resolve();
  private stopWatching: (() => void) | undefined;
  private timer: NodeJS.Timeout | undefined;
  private isClosed = false;

  private constructor(
    private readonly sidecarPath: string,
    private readonly files: ApplicationFiles,
    private readonly init: ProcessIdentity,
    private readonly agent: SidecarAgent,
  ) {}

  /** @returns Undefined for a system container. */
  static of(sidecarPath: string, files: ApplicationFiles, init: ProcessIdentity, agent: SidecarAgent): DhcpClient | undefined {
    return existsSync(files.dhcpRecord) ? new DhcpClient(sidecarPath, files, init, agent) : undefined;
  }

  /** Watches the client, and starts one if it is missing. A failure goes to the instance's `dhcp.log`, and the start is tried again. */
  keepRunning(): void {
    this.serially(async () => {
      const client = await this.recorded();
      if (this.isClosed || !isRunning(this.init)) return;
      this.watch(client ?? (await this.start()));
    }).catch(async (error: unknown) => {
      this.later(RETRY_PAUSE_MS);
      // With a full disk there is nowhere to report it.
      await writeFile(this.files.dhcpLog, `${messageOf(error)}\n`, { mode: 0o640 }).catch(() => undefined);
    });
  }

  /** Starts a new client for a changed set of NICs. @throws Fault `internal` */
  replace(spec: ContainerSpec): Promise<void> {
    return this.serially(async () => {
      await saveDhcpCommand(this.files, dhcpCommand(this.sidecarPath, await asStarted(this.files), spec));
      const former = await this.recorded();
      if (former !== undefined) signalProcess(former, 'SIGKILL');
      this.watch(await this.start());
    });
  }

  /** Stops watching. The process goes on until the container stops. */
  close(): void {
    this.isClosed = true;
    clearTimeout(this.timer);
  }

  private serially(change: () => Promise<void>): Promise<void> {
    const done = this.queue.then(change);
    this.queue = Promise.allSettled([done]);
    return done;
  }

  private async start(): Promise<ProcessIdentity> {
    const words = JSON.parse(await readFile(this.files.dhcpArguments, 'utf8')) as string[];
    const { exitCode } = await run([this.sidecarPath, ...words], { env: { LXC_PID: String(this.init.pid) } });
    const client = exitCode === 0 ? await this.recorded() : undefined;
    if (client === undefined)
      throw new Fault('internal', `Failed to configure the network of the container: ${await dhcpComplaint(this.files)}`);
    leaveService(client.pid);
    return client;
  }

  private watch(client: ProcessIdentity): void {
    this.stopWatching?.();
    this.stopWatching = this.agent.watch(client, () => this.later(RESTART_PAUSE_MS));
  }

  /** @returns Undefined unless it runs. */
  private async recorded(): Promise<ProcessIdentity | undefined> {
    const [pid, startTicks] = ((await ifPresent(readFile(this.files.dhcpRecord, 'utf8'))) ?? '').trim().split(' ');
    const client = startTicks === undefined ? undefined : { pid: Number(pid), startTicks };
    return client !== undefined && isRunning(client) ? client : undefined;
  }

  private later(pauseMs: number): void {
    clearTimeout(this.timer);
    if (!this.isClosed) this.timer = setTimeout(() => this.keepRunning(), pauseMs).unref();
  }
}

import { setTimeout as pause } from 'node:timers/promises';
import { isRunning, type ProcessIdentity } from '../../../host/kernel/detached.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { StopTarget } from '../../driver.js';
import type { DeviceMatch, DiskLoss } from '../../guest-reports.js';
import { LostDisks } from '../devices/lost-disks.js';
import { type HealthNews, VmHealth } from './vm-health.js';
import { QmpClient, type QmpEvent } from '../monitor/qmp-client.js';
import { readAgentStatus } from '../agent/agent-ports.js';
import { SOCKETS } from '../command-line/qemu-config.js';
import { isHeld } from '../nbd/change-handover.js';
import { SerialConsole } from './serial-console.js';

/** Between two tries to reach a monitor, in milliseconds. */
const LOOK_MS = 5;

/** Time for a guest to reach its agent's device again, in milliseconds. An emulated one takes about one second. */
const RETURN_MS = 10_000;

/** Reasons of a SHUTDOWN event after which QEMU exits even if it is held. */
const EXITS = new Set<unknown>(['host-qmp-quit', 'host-signal']);

const UNANNOUNCED = 'QEMU has ended without a shutdown';

/** Reasons of a SHUTDOWN event that neither the guest nor the daemon has wanted. */
const FAILURES = new Map<unknown, string>([
  ['host-signal', 'A process of the host has ended QEMU with a signal'],
  ['host-error', 'QEMU has ended after an error of the host'],
  ['guest-panic', 'Its kernel has panicked'],
]);

interface Connections {
  readonly monitor: QmpClient;
  readonly console: SerialConsole;
}

export interface VmPlace {
  /** With the sockets. */
  readonly folder: string;
  readonly consoleLog: string;
  /** Time for QEMU to answer, in milliseconds. */
  readonly waitMs: number;
}

/** The events of a running VM. */
export interface VmEvents extends HealthNews {
  reset(): void;
  /** The guest has ended, and its QEMU, which is held, is about to. Never rejects. */
  beforeQuit(): Promise<void>;
  diskLost(loss: DiskLoss, concerns: DeviceMatch): void;
}

/**
 * One QEMU process and the connections to it. A later daemon finds the VM without any of this state. The monitor closes when QEMU exits;
 * the exit is certain once the process is gone.
 */
export class RunningVm {
  /** Why it stops, once an event has said so. */
  target: StopTarget = 'stop';
  /** What to report as a crash. Undefined once QEMU has announced an orderly end, or the driver ends it. */
  failure: string | undefined = UNANNOUNCED;
  /** The guest's next reboot starts a new QEMU. False only where this daemon knows that the new one would be the same. */
  needsNewProcess = true;
  /** Its end is not reported, as after a failed start. */
  isSilent = false;
  /** Whether the agent runs. Undefined if it may have reported that to an earlier daemon. */
  private agentRuns: boolean | undefined;
  private agentReturnsUntilMs = 0;
  private plugging: Promise<void> | undefined;
  /** The guest has the agent's device. An earlier daemon may have died while it was away. */
  private isAgentPlugged = false;
  private isNewArrival = false;
  private closed = false;
  private quitting: Promise<void> | undefined;
  readonly health: VmHealth;
  readonly lostDisks: LostDisks;
  private settleEnded = (): void => undefined;
  /** Resolves when its process is gone. */
  readonly ended = new Promise<void>((resolve) => (this.settleEnded = resolve));

  private constructor(
    /** The instance's id, which changes if its row is created again while it runs. */
    public id: number,
    readonly key: string,
    readonly process: ProcessIdentity,
    private readonly place: VmPlace,
    private connection: Connections,
    private readonly news: VmEvents,
  ) {
    this.health = new VmHealth(() => this.monitor, news);
    this.lostDisks = new LostDisks(
      () => this.monitor,
      (loss, concerns) => news.diskLost(loss, concerns),
    );
  }

  /** Waits for a QEMU that has just been started. @returns Undefined when the process is gone. @throws Fault when it does not answer */
  static async connect(
    ref: { readonly id: number; readonly key: string },
    process: ProcessIdentity,
    place: VmPlace,
    news: VmEvents,
  ): Promise<RunningVm | undefined> {
    const connection = await connections(process, place);
    if (connection === undefined) return undefined;
    const machine = new RunningVm(ref.id, ref.key, process, place, connection, news);
    void machine.watch();
    return machine;
  }

  get monitor(): QmpClient {
    return this.connection.monitor;
  }

  get console(): SerialConsole {
    return this.connection.console;
  }

  /** @param ask Asks the agent itself, where it may have said that it started before this daemon did. */
  async hasAgent(ask: () => Promise<boolean>): Promise<boolean> {
    await this.readAgentPort();
    if (!this.isAgentReturning && (this.agentRuns === false || (this.agentRuns === true && this.isAgentPlugged))) return this.agentRuns;
    // One that does not answer yet may be about to.
    if (!(await ask())) return false;
    this.agentReturnsUntilMs = 0;
    this.isAgentPlugged = true;
    return (this.agentRuns = true);
  }

  /** The agent keeps running, but is unreachable until the guest has found the device. */
  replugAgent(): void {
    this.isAgentPlugged = false;
    this.agentRuns = undefined;
    this.agentReturnsUntilMs = Date.now() + RETURN_MS;
  }

  /** Runs `plug` once for all callers that find the agent's device missing. */
  plugOnce(plug: () => Promise<void>): Promise<void> {
    this.plugging ??= plug().finally(() => (this.plugging = undefined));
    return this.plugging;
  }

  get isAgentReturning(): boolean {
    return Date.now() < this.agentReturnsUntilMs;
  }

  /** QEMU has just started: there is no agent yet. */
  isNew(): void {
    this.isAgentPlugged = true;
    this.agentRuns = false;
  }

  /** It has come by live migration, and nothing of the transfer is left to end. */
  hasArrived(): void {
    this.isNewArrival = true;
  }

  /** @returns Whether it has just arrived. True only once. */
  takeArrival(): boolean {
    const { isNewArrival } = this;
    this.isNewArrival = false;
    return isNewArrival;
  }

  /** Ends the QEMU of a guest that has powered off, or reboots into a new process. Never rejects. */
  quit(): Promise<void> {
    const quit = async (): Promise<void> => {
      if (isHeld(this.place.folder)) await this.news.beforeQuit();
      // QEMU may exit before it answers.
      await this.monitor.run('quit').catch(() => undefined);
    };
    this.quitting ??= quit();
    return this.quitting;
  }

  /** Stops watching. The VM keeps running. */
  close(): void {
    this.closed = true;
    this.health.close();
    this.lostDisks.close();
    this.monitor.close();
    this.console.close();
  }

  private async watch(): Promise<void> {
    for (;;) {
      const { monitor, console } = this.connection;
      monitor.listen((event) => this.hear(event));
      await monitor.closed;
      console.close();
      if (this.closed) return;
      const next = await this.reconnect();
      if (next === undefined) break;
      this.connection = next;
    }
    this.health.close();
    if (this.isSilent) this.lostDisks.close();
    this.lostDisks.reportOpenTrays();
    this.settleEnded();
  }

  /** Waits without a limit: QEMU may hang together with its storage. */
  private async reconnect(): Promise<Connections | undefined> {
    for (;;) {
      const next = await connections(this.process, this.place).catch(() => 'no answer' as const);
      if (next !== 'no answer') return next;
    }
  }

  /** The agent writes a line when it starts, when it is connected and when it stops. */
  private async readAgentPort(): Promise<void> {
    const last = await readAgentStatus(this.monitor);
    if (last !== '') this.agentRuns = last !== 'STOPPED';
  }

  /** The first reason counts: a held QEMU announces the driver's `quit` too. */
  private noteShutdown(reason: unknown): void {
    if (this.failure === UNANNOUNCED) this.failure = FAILURES.get(reason);
  }

  private hear({ event, data }: QmpEvent): void {
    this.health.hear({ event, data });
    this.lostDisks.hear({ event, data });
    if (event === 'SHUTDOWN') this.noteShutdown(data['reason']);
    if (event === 'SHUTDOWN' && data['reason'] === 'guest-shutdown') this.target = 'poweroff';
    if (event === 'SHUTDOWN' && !EXITS.has(data['reason']) && isHeld(this.place.folder)) void this.quit();
    if (event !== 'RESET') return;
    // The reset has closed the trays, and the firmware would boot from the ejected ISO.
    if (this.lostDisks.reportOpenTrays()) this.needsNewProcess = true;
    this.news.reset();
    // Discards the agent's status from before the reset. Best effort: the health check reports a monitor that does not answer.
    void this.readAgentPort()
      .then(() => this.isNew())
      .catch(() => undefined);
    if (data['guest'] !== true || !this.needsNewProcess) return;
    this.target = 'reboot';
    void this.quit();
  }
}

/** @returns Undefined when the process is gone. @throws Fault `internal` when it runs and does not answer */
async function connections(process: ProcessIdentity, place: VmPlace): Promise<Connections | undefined> {
  for (const deadline = Date.now() + place.waitMs; isRunning(process); await pause(LOOK_MS)) {
    try {
      return await connectOnce(place, deadline - Date.now());
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
  return undefined;
}

async function connectOnce({ folder, consoleLog }: VmPlace, waitMs: number): Promise<Connections> {
  const stream = await connectToSocket(folder, SOCKETS.monitor);
  // The kernel takes the connection of a QEMU that hangs.
  const timer = setTimeout(() => stream.destroy(), waitMs);
  const monitor = await QmpClient.open(stream).finally(() => clearTimeout(timer));
  try {
    return { monitor, console: new SerialConsole(await connectToSocket(folder, SOCKETS.console), consoleLog) };
  } catch (error) {
    monitor.close();
    throw error;
  }
}

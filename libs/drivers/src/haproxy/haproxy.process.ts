import { join } from 'node:path';
import { Fault, ON_THIS_HOST } from '@incus/base/fault.js';
import { ifPresent } from '../host/files/if-present.js';
import { readHelperRecord } from '../host/helpers/helper-record.js';
import { becomesReady, launchDetached } from '../host/helpers/launch.js';
import { Helper, type HelperPlan } from '../host/helpers/supervisor.js';
import { type ProcessIdentity, processUsing, signalProcess } from '../host/kernel/detached.js';
import { chmod, mkdir, readFile, rm, stat, truncate } from '../host/lanes/files.js';
import { change, runStep } from '../host/lanes/steps.js';
import { USERS } from '../host/programs/confinement.js';
import { findProgram } from '../host/programs/find-program.js';
import { leaveWithWeight } from '../host/programs/own-protection.js';
import { installAdvice } from '../host/programs/packages.js';
import { MASTER_SOCKET, RuntimeApi, type Workers } from './runtime-api.js';

const PROGRAM = 'haproxy';
export const HAPROXY_CONFIG = 'haproxy.cfg';
/** The root directory of the workers. It has no files, but may have sockets. */
export const WORKER_ROOT = 'empty';
const READY_MS_MAX = 60_000;
const LOG = 'haproxy.log';
const LOG_BYTES_MAX = 1024 ** 2;
const RECORD = 'process';

type HaproxyUser = 'ingress' | 'egress';

/** The start of every configuration. Further global settings can follow. */
export const globalSection = (user: HaproxyUser): string[] => [
  'global',
  `  uid ${USERS[user]}`,
  `  gid ${USERS[user]}`,
  `  chroot ${WORKER_ROOT}`,
  // Otherwise it would silently share a port with a different HAProxy.
  '  noreuseport',
  // HAProxy 2.4 passes the listeners to a new worker through this socket.
  '  stats socket unix@worker.sock mode 600 level admin expose-fd listeners',
];

/** @param purpose The subject of the error, such as a key in quotes. */
export async function requireHaproxy(purpose: string): Promise<void> {
  if ((await findProgram(PROGRAM)) !== undefined) return;
  throw new Fault('invalid', `${purpose} needs HAProxy. ${installAdvice(PROGRAM)}`, ON_THIS_HOST);
}

/** An alert continues on indented lines. */
function notStarted(how: string, output: string): Fault {
  const alerts = [...output.matchAll(/^\[ALERT\].*? : (.*(?:\n[ \t].*)*)/gm)].map(([, text = '']) => text.replace(/\s+/g, ' '));
  const reason = alerts.slice(0, 3).join(' ') || output.trim().slice(-500) || how;
  return new Fault('internal', `HAProxy did not start: ${reason}`, ON_THIS_HOST);
}

/**
 * An HAProxy that outlives the daemon. Its master reads the files as root and handles no traffic. Its workers have a user of their own and
 * an empty root directory. If one of them dies, all end. The owner makes one call at a time.
 */
export class HaproxyProcess {
  readonly api: RuntimeApi;
  private readonly master: Helper;

  /** @param directory Only root can enter it. The configuration names its files by relative paths. */
  constructor(
    readonly directory: string,
    private readonly plan: Pick<HelperPlan<ProcessIdentity>, 'reconcile'> & { readonly kind: HaproxyUser } = { kind: 'egress' },
  ) {
    this.api = new RuntimeApi(directory);
    // That of release 0.4.0 has no record.
    const find = async (): Promise<ProcessIdentity | undefined> =>
      readHelperRecord(this.path(RECORD)) ?? processUsing(PROGRAM, 'cwd', directory);
    this.master = new Helper({ ...plan, find, start: () => this.start() });
  }

  /** A different version is installed, which {@link load} would start. */
  get isOutdated(): boolean {
    return this.master.isOutdated;
  }

  /** Replaces each file atomically, or removes it. HAProxy reads them at its next start or reload. */
  async write(files: Iterable<readonly [name: string, text: string | undefined]>): Promise<void> {
    await mkdir(this.path(WORKER_ROOT), { recursive: true, mode: 0o700 });
    for (const [name, text] of files) {
      const path = this.path(name);
      if (text === undefined) await rm(path, { force: true });
      else await runStep(change.writeFile(`${path}.new`, text, { mode: 0o600 }), change.rename(`${path}.new`, path));
    }
  }

  read(name: string): Promise<string | undefined> {
    return ifPresent(readFile(this.path(name), 'utf8'));
  }

  /** The master, also that of an earlier daemon. */
  find(): Promise<ProcessIdentity | undefined> {
    return this.master.find();
  }

  /** Starts HAProxy, or reloads it without losing a connection. After a failed reload the old worker serves on. */
  async load(): Promise<void> {
    await chmod(this.path(WORKER_ROOT), 0o711);
    const master = await this.find();
    if (master === undefined) return void (await this.master.ensure());
    const before = await this.api.workers();
    await ifPresent(truncate(this.path(LOG), 0));
    signalProcess(master, 'SIGUSR2');
    if (!(await becomesReady(master, () => this.serves(before), READY_MS_MAX))) throw notStarted('no answer', (await this.read(LOG)) ?? '');
    // Only now: after a failed reload the master runs the new program too, and the worker does not.
    await this.master.compareProgram();
  }

  /** Visitors can cause messages, as by leaving while their request waits, and the directory is in memory. */
  async boundLog(): Promise<void> {
    const size = (await ifPresent(stat(this.path(LOG))))?.size ?? 0;
    if (size > LOG_BYTES_MAX) await ifPresent(truncate(this.path(LOG), 0));
  }

  /** Closes all connections. The files stay. Safe to repeat. */
  stop(): Promise<void> {
    return this.master.stop();
  }

  /** Stops it and deletes its directory. */
  async remove(): Promise<void> {
    await this.stop();
    await rm(this.directory, { recursive: true, force: true });
  }

  private async start(): Promise<ProcessIdentity> {
    // Busy guests must not starve the routes.
    const isEssential = this.plan.kind === 'ingress';
    const master = await launchDetached([PROGRAM, '-W', '-db', '-S', `unix@${MASTER_SOCKET},mode,600`, '-f', this.path(HAPROXY_CONFIG)], {
      log: this.path(LOG),
      record: this.path(RECORD),
      cwd: this.directory,
      isEssential,
      isReady: () => this.serves({ reloads: -1, pids: [] }),
      waitMs: READY_MS_MAX,
      failure: notStarted,
    });
    if (isEssential) leaveWithWeight(master.pid);
    return master;
  }

  /** Whether a new worker answers. @throws Fault if the master has refused the files */
  private async serves(before: Workers): Promise<boolean> {
    try {
      const { reloads, pids } = await this.api.workers();
      const worker = pids.find((pid) => !before.pids.includes(pid));
      if (worker !== undefined) return (await this.api.ask(worker, { line: 'show info', expect: /^Pid: /m })) !== '';
      if (reloads <= before.reloads) return false;
    } catch {
      // The master closes its socket while it reads the files.
      return false;
    }
    throw notStarted('it has no new worker', (await this.read(LOG)) ?? '');
  }

  private path(name: string): string {
    return join(this.directory, name);
  }
}

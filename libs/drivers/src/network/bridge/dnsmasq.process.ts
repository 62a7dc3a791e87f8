import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { leaveService } from '../../host/cgroup.js';
import { inspectProcess, isRunning, signalProcess, startDetached, type ProcessIdentity } from '../../host/detached.js';
import type { DnsmasqPaths } from './dnsmasq-args.js';
import { servedNames } from './dnsmasq-hosts.js';

const PROGRAM = 'dnsmasq';
const HOST_NAMES = '/etc/hosts';
/** The stock daemon's patience with a dnsmasq that may fail at start. Usually it is ready in a few milliseconds. */
const READY_MS_MAX = 500;
const STOP_MS_MAX = 2000;
const POLL_MS = 4;
/**
 * dnsmasq reads every file again when told that one changed, milliseconds for a thousand of them. So it is told at once, but
 * no more often than this.
 */
const HOSTS_PAUSE_MS = 100;

export interface DnsmasqWanted {
  readonly args: readonly string[];
  /** Content of `raw.dnsmasq`. */
  readonly raw: string;
  /** Files of the hosts folder by name. */
  readonly hosts: ReadonlyMap<string, string>;
  /** The interface is new: a process bound to the old one hears nothing. */
  readonly restart: boolean;
}

/**
 * The dnsmasq of one network. It outlives the daemon on purpose (guests keep their DNS and DHCP while it restarts),
 * so it is known by its pid file only:
 *
 * 1. The pid file is believed only if the start time and the arguments of the process agree with it.
 * 2. The pid file goes before a successor is started and comes back after. So when it is missing although dnsmasq was
 *    started here before (its configuration file is there), a crash may have left one unrecorded: it is looked for by
 *    that file, which no other network shares. A crash at any point leaves no second dnsmasq.
 * 3. Changed hosts files need a SIGHUP, anything else a restart. The first one after a start of the daemon is sent in any
 *    case: the last one of the daemon before may have been due still.
 *
 * Files are read and written synchronously: they are small and few, each call takes microseconds, and every instance that
 * is created or deleted waits for some ten of them. Through the thread pool they would cost it a millisecond.
 */
export class DnsmasqProcess {
  /** When dnsmasq was told last, on the clock of `performance.now()`; undefined: not by us. */
  private toldMs: number | undefined;
  private due: NodeJS.Timeout | undefined;

  /** @param warn Told what went wrong when nobody waits for it. */
  constructor(
    private readonly paths: DnsmasqPaths,
    private readonly warn: (message: string) => void,
  ) {}

  /** Makes it run as wanted. @throws Fault `internal` with what dnsmasq said when it does not stay up. */
  async converge(wanted: DnsmasqWanted): Promise<void> {
    const running = this.find();
    this.makeHostsFolder();
    const rawText = `${wanted.raw}\n`;
    const rawChanged = readText(this.paths.raw) !== rawText;
    if (rawChanged) replaceFile(this.paths.raw, rawText);
    const hostsChanged = this.writeHosts(wanted.hosts);
    const namesChanged = this.writeNames();
    const argv = [PROGRAM, ...wanted.args];
    const upToDate = running !== undefined && !rawChanged && !wanted.restart && sameWords(running.argv, argv);
    if (!upToDate) {
      if (running !== undefined) await this.end(running);
      return this.start(wanted.args);
    }
    // One that an older daemon started may be in our service still.
    if (this.toldMs === undefined) leaveService(running.pid);
    if (hostsChanged || namesChanged || this.toldMs === undefined) this.tell();
    // An adopted process gets its pid file back.
    this.save(running, wanted.args);
  }

  /**
   * Replaces one NIC's hosts file, or removes it, and lets dnsmasq know: soon, or at once when the file was right already,
   * for then somebody is about to rely on it.
   */
  setHost(fileName: string, line: string | undefined): void {
    const path = `${this.paths.hosts}/${fileName}`;
    if (readText(path) === line) {
      if (this.due !== undefined) this.tell();
      return;
    }
    if (line === undefined) {
      rmSync(path, { force: true });
    } else {
      this.makeHostsFolder();
      replaceFile(path, line);
    }
    this.tellSoon();
  }

  private tellSoon(): void {
    const waitMs = this.toldMs === undefined ? 0 : this.toldMs + HOSTS_PAUSE_MS - performance.now();
    if (waitMs <= 0) this.tell();
    else this.due ??= setTimeout(() => this.tellLate(), waitMs).unref();
  }

  private tellLate(): void {
    try {
      this.tell();
    } catch (error) {
      this.warn(`Failed to tell dnsmasq of changed hosts: ${messageOf(error)}`);
    }
  }

  private tell(): void {
    clearTimeout(this.due);
    this.due = undefined;
    this.toldMs = performance.now();
    this.writeNames();
    const running = this.find();
    if (running !== undefined) signalProcess(running, 'SIGHUP');
  }

  /** Ends it and forgets the pid file. Leases and hosts stay. Safe to repeat. */
  async stop(): Promise<void> {
    clearTimeout(this.due);
    this.due = undefined;
    const running = this.find();
    if (running !== undefined) await this.end(running);
    rmSync(this.paths.pid, { force: true });
    rmSync(this.paths.raw, { force: true });
    rmSync(this.paths.names, { force: true });
  }

  private async start(args: readonly string[]): Promise<void> {
    rmSync(this.paths.pid, { force: true });
    const { pid, exited } = await startDetached([PROGRAM, ...args], this.paths.log);
    let ended: string | undefined;
    void exited.then((how) => (ended = how));
    const status = inspectProcess(pid);
    if (status !== undefined) this.save(status, args);
    // Dropping privileges is the last thing dnsmasq does before it serves: every socket is bound by then.
    const deadline = performance.now() + READY_MS_MAX;
    while (ended === undefined && performance.now() < deadline) {
      const now = inspectProcess(pid);
      if (now === undefined || now.uid !== 0) break;
      await delay(POLL_MS);
    }
    if (ended === undefined && inspectProcess(pid) !== undefined) return;
    const how = ended ?? (await exited);
    rmSync(this.paths.pid, { force: true });
    const said = readText(this.paths.log)?.trim() ?? '';
    throw new Fault('internal', `The DNS and DHCP service exited prematurely: ${how} (${JSON.stringify(said)})`, { args });
  }

  private async end(identity: ProcessIdentity): Promise<void> {
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      if (!signalProcess(identity, signal)) return;
      const deadline = performance.now() + STOP_MS_MAX;
      while (performance.now() < deadline) {
        if (!isRunning(identity)) return;
        await delay(POLL_MS);
      }
    }
    throw new Fault('internal', `Unable to kill dnsmasq (process ${identity.pid})`);
  }

  private find(): (ProcessIdentity & { readonly argv: readonly string[] }) | undefined {
    const text = readText(this.paths.pid);
    const recorded = parsePidFile(text ?? '');
    if (recorded !== undefined) {
      const status = inspectProcess(recorded.pid);
      if (status === undefined || !this.isOurs(status.argv)) return undefined;
      return recorded.startTicks === undefined || recorded.startTicks === status.startTicks ? status : undefined;
    }
    if (readText(this.paths.raw) === undefined) return undefined;
    for (const entry of readdirSync('/proc')) {
      if (!/^[0-9]+$/.test(entry)) continue;
      const cmdline = readText(`/proc/${entry}/cmdline`);
      if (cmdline === undefined || !this.isOurs(cmdline.split('\0'))) continue;
      const status = inspectProcess(Number(entry));
      if (status !== undefined && this.isOurs(status.argv)) return status;
    }
    return undefined;
  }

  private isOurs(argv: readonly string[]): boolean {
    return (argv[0] ?? '').endsWith(PROGRAM) && argv.includes(`--conf-file=${this.paths.raw}`);
  }

  private save({ pid, startTicks }: ProcessIdentity, args: readonly string[]): void {
    const text = pidFile({ pid, startTicks, args });
    if (readText(this.paths.pid) !== text) replaceFile(this.paths.pid, text);
  }

  /** dnsmasq reads them whenever it is told of changed hosts. */
  private writeNames(): boolean {
    const names = servedNames(readText(HOST_NAMES) ?? '');
    if (readText(this.paths.names) === names) return false;
    replaceFile(this.paths.names, names);
    return true;
  }

  private writeHosts(wanted: ReadonlyMap<string, string>): boolean {
    let changed = false;
    for (const name of readdirSync(this.paths.hosts)) {
      if (wanted.has(name)) continue;
      rmSync(`${this.paths.hosts}/${name}`, { force: true });
      changed = true;
    }
    for (const [name, line] of wanted) {
      const path = `${this.paths.hosts}/${name}`;
      if (readText(path) === line && isForAll(path)) continue;
      replaceFile(path, line);
      changed = true;
    }
    return changed;
  }

  private makeHostsFolder(): void {
    mkdirSync(this.paths.hosts, { recursive: true });
    if (!isForAll(this.paths.hosts)) chmodSync(this.paths.hosts, 0o755);
  }
}

const sameWords = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((word, index) => word === b[index]);

function readText(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw error;
  }
}

/** Whether dnsmasq's own user may read it. What was made under a strict umask is not. */
const isForAll = (path: string): boolean => (statSync(path).mode & 0o004) !== 0;

/** Readable by dnsmasq's own user, and never half-written. dnsmasq skips names that begin with a dot. */
function replaceFile(path: string, text: string): void {
  const slash = path.lastIndexOf('/');
  const temporary = `${path.slice(0, slash)}/.${path.slice(slash + 1)}.new`;
  writeFileSync(temporary, text, { mode: 0o644 });
  renameSync(temporary, path);
}

/** YAML with the fields of the stock daemon's file (scripts read `pid:`), and the start time. */
export function pidFile({ pid, startTicks, args }: ProcessIdentity & { readonly args: readonly string[] }): string {
  const lines = [`name: ${PROGRAM}`, `args: [${args.map((word) => JSON.stringify(word)).join(', ')}]`, 'apparmor: ""', 'cwd: ""'];
  lines.push(`pid: ${pid}`, 'uid: 0', 'gid: 0', 'set_groups: false', 'sysprocattr: null', `start_ticks: ${startTicks}`);
  return `${lines.join('\n')}\n`;
}

/** Also reads the stock daemon's files, which have no start time. */
export function parsePidFile(text: string): { pid: number; startTicks: string | undefined } | undefined {
  const pid = Number(/^pid: (\d+)$/m.exec(text)?.[1] ?? '0');
  if (pid <= 1) return undefined;
  return { pid, startTicks: /^start_ticks: (\d+)$/m.exec(text)?.[1] };
}

import { Fault, messageOf } from '@incus/base/fault.js';
import { launchDetached } from '../../host/helpers/launch.js';
import { Helper } from '../../host/helpers/supervisor.js';
import { endProcess, inspectProcess, processesNamed, signalProcess, type ProcessIdentity } from '../../host/kernel/detached.js';
import { isBesideDaemon } from '../../host/kernel/own-namespaces.js';
import type { BridgeSettings } from '../config/bridge-settings.js';
import { rmSync } from '../../host/lanes/blocking.js';
import { leaveService } from '../../host/programs/own-protection.js';
import { type DnsmasqPaths, projectArgs } from './dnsmasq-args.js';
import { makeDirectory, readText, replaceChanged, replaceDirectory, replaceFile } from './dnsmasq-files.js';
import { nicsIn, parseHostLine, servedNames } from './dnsmasq-hosts.js';
import { LeaseReader, LeaseWatch } from './lease-reader.js';
import { parseLeaseFile } from './leases.js';
import { macTags, type NamedNic, projectNames, projectOptions, type Tenancy, tenancyOf } from './project-names.js';

const PROGRAM = 'dnsmasq';
const HOST_NAMES = '/etc/hosts';
/** How long to wait for dnsmasq to fail at its start, as in Incus. Usually it is ready in a few milliseconds. */
const READY_MS_MAX = 500;
/**
 * The shortest time between two SIGHUPs. Each one makes dnsmasq reread all hosts files, which takes milliseconds for a thousand of them.
 */
const HOSTS_PAUSE_MS = 100;

export interface DnsmasqWanted {
  /** Without those that depend on the projects of the instances. */
  readonly args: readonly string[];
  readonly settings: BridgeSettings;
  /** Files of the hosts directory by name. */
  readonly hosts: ReadonlyMap<string, string>;
  /** The interface is new, and a process that is bound to the old one receives nothing. */
  readonly restart: boolean;
}

/**
 * The dnsmasq of one network. It outlives the daemon, so that guests keep DNS and DHCP during a restart. Only its pid file identifies it:
 *
 * 1. The pid file is trusted only if the start time and the arguments of the process match it.
 * 2. The pid file is deleted before a successor starts, and written afterwards. If it is missing but the configuration file exists, a crash
 *    may have left an unrecorded process. That process is found by its configuration file, which no other network shares. So no crash
 *    leaves a second dnsmasq.
 * 3. dnsmasq reads a new hosts file by itself. A changed or removed one needs a SIGHUP, any other change a restart. The first SIGHUP after
 *    the daemon starts is always sent, because the previous daemon may have stopped with one pending.
 *
 * Files are read and written synchronously: they are small, each call takes microseconds, and creating or deleting an instance waits for
 * about ten of them. The thread pool would add a millisecond.
 */
export class DnsmasqProcess {
  readonly leaseFile = new LeaseReader(
    () => readText(this.paths.leases) ?? '',
    () => this.isWorking(),
  );
  /** When this daemon last sent a SIGHUP, by `performance.now()`. Undefined before the first one. */
  private toldMs: number | undefined;
  private due: NodeJS.Timeout | undefined;
  /** A SIGHUP would end a dnsmasq that has not installed its handler yet. */
  private isStarting = false;
  /** A reload that nothing waits for. */
  private cleanup: NodeJS.Timeout | undefined;
  /** The MAC and IP addresses of hosts files that are gone, and that dnsmasq has until its next reload. */
  private readonly retired = new Set<string>();
  /** Of the last {@link converge}. */
  private served: (Pick<DnsmasqWanted, 'args' | 'settings'> & { readonly tenancy: Tenancy }) | undefined;
  private leases: LeaseWatch | undefined;
  /** The content of the hosts directory, by file name. */
  private hosts = new Map<string, string>();
  /** Those with a hosts file, while names are managed. */
  private nics: readonly NamedNic[] = [];
  private readonly helper: Helper;
  /** Those of the process, also for a restart by the supervisor. */
  private args: readonly string[] = [];

  /** @param warn Called when background work fails. */
  constructor(
    name: string,
    private readonly paths: DnsmasqPaths,
    private readonly warn: (message: string) => void,
  ) {
    this.helper = new Helper<ProcessIdentity>({ kind: 'dnsmasq', name, find: () => this.find(), start: () => this.start() });
  }

  /** Starts, restarts or reloads dnsmasq as needed. @throws Fault `internal` with dnsmasq's output if it exits */
  async converge(wanted: DnsmasqWanted): Promise<void> {
    const running = this.find();
    const rawChanged = replaceChanged(
      this.paths.raw,
      `${wanted.settings.rawDnsmasq}
`,
    );
    const changes = [this.writeHosts(wanted.hosts), this.writeNames(), this.writeProjects(wanted.settings)];
    const tenancy = tenancyOf(this.nics);
    const args = [...wanted.args, ...projectArgs(tenancy, this.paths)];
    this.served = { args: wanted.args, settings: wanted.settings, tenancy };
    const upToDate = running !== undefined && !rawChanged && !wanted.restart && sameWords(running.argv, [PROGRAM, ...args]);
    if (!upToDate) return this.restart(args);
    this.args = args;
    // A process that an older daemon started may still be in the daemon's systemd service.
    if (this.toldMs === undefined) leaveService(running.pid);
    if (changes.includes(true) || this.toldMs === undefined) this.tell();
    // An adopted process gets its pid file back.
    this.save(running, args);
    await this.helper.ensure();
  }

  /** After {@link setHost}. The first instance of a project, or its last one, may restart dnsmasq. @throws Fault as {@link converge} */
  async followProjects(): Promise<void> {
    const { served } = this;
    if (served === undefined) return;
    // dnsmasq must not serve a NIC without its options.
    if (this.writeProjects(served.settings) && this.due === undefined) this.tell();
    const tenancy = tenancyOf(this.nics);
    if (tenancy === served.tenancy) return;
    // Also if the restart fails: its retries need these files, until a further change gives them different arguments.
    this.served = { ...served, tenancy };
    await this.restart([...served.args, ...projectArgs(tenancy, this.paths)]).catch((error: unknown) => {
      // The guests that run need it back, and no reconciler would try again.
      this.helper.keep();
      throw error;
    });
  }

  /** Writes the files of `project-names.ts`, and follows the leases while there are instances of projects. */
  private writeProjects(settings: BridgeSettings): boolean {
    this.nics = settings.dns.mode === 'managed' ? nicsIn(this.hosts) : [];
    if (tenancyOf(this.nics) === 'default') {
      this.dropProjects();
      return false;
    }
    if (this.leases === undefined) replaceChanged(this.paths.macTags, macTags());
    this.leases ??= new LeaseWatch(
      this.paths.leases,
      this.leaseFile,
      (text) => void (this.writeProjectNames(this.served?.settings ?? settings, text) && this.reloadSoon()),
      (error) => this.warn(`Failed to update the DNS names of instances: ${messageOf(error)}`),
    );
    const optionsChanged = replaceChanged(this.paths.projectOptions, projectOptions(this.nics, settings));
    return this.writeProjectNames(settings, this.leaseFile.latest()) || optionsChanged;
  }

  private writeProjectNames(settings: BridgeSettings, leaseFile: string): boolean {
    return replaceChanged(this.paths.projectNames, projectNames(this.nics, parseLeaseFile(leaseFile).leases, settings));
  }

  private dropProjects(): void {
    if (this.leases === undefined) return;
    this.leases.close();
    this.leases = undefined;
    for (const path of [this.paths.projectNames, this.paths.projectOptions, this.paths.macTags]) rmSync(path, { force: true });
  }

  /**
   * Adds, replaces or removes one NIC's hosts file. If the file is unchanged, a pending reload happens at once, because the caller is about
   * to rely on it.
   */
  setHost(fileName: string, line: string | undefined): void {
    const path = `${this.paths.hosts}/${fileName}`;
    if (line === undefined) this.hosts.delete(fileName);
    else this.hosts.set(fileName, line);
    const former = readText(path);
    if (former === line) return this.flush();
    if (line === undefined) {
      rmSync(path, { force: true });
    } else {
      makeDirectory(this.paths.hosts);
      replaceFile(path, line);
    }
    if (former !== undefined || addressesIn(line).some((one) => this.retired.has(one)) || this.writeNames()) this.reloadSoon();
  }

  /** Removes a hosts file without a reload. One follows if a new file has one of its addresses. */
  retireHost(fileName: string): void {
    for (const address of addressesIn(this.hosts.get(fileName))) this.retired.add(address);
    this.hosts.delete(fileName);
    rmSync(`${this.paths.hosts}/${fileName}`, { force: true });
  }

  reloadWithin(ms: number): void {
    this.cleanup ??= setTimeout(() => this.tellLate(), ms).unref();
  }

  /** Does a pending reload at once. */
  flush(): void {
    if (this.due !== undefined) this.tell();
  }

  /** Makes dnsmasq read its hosts and options again, within {@link HOSTS_PAUSE_MS}. */
  reloadSoon(): void {
    const waitMs = this.toldMs === undefined ? 0 : this.toldMs + HOSTS_PAUSE_MS - performance.now();
    if (waitMs <= 0) this.tell();
    else this.due ??= setTimeout(() => this.tellLate(), waitMs).unref();
  }

  private tellLate(): void {
    try {
      this.tell();
    } catch (error) {
      this.warn(`Failed to make dnsmasq reload its hosts files: ${messageOf(error)}`);
    }
  }

  private dropReloads(): void {
    clearTimeout(this.due);
    clearTimeout(this.cleanup);
    this.due = this.cleanup = undefined;
    this.retired.clear();
  }

  private tell(): void {
    this.dropReloads();
    if (this.isStarting) {
      this.due = setTimeout(() => this.tellLate(), HOSTS_PAUSE_MS).unref();
      return;
    }
    this.toldMs = performance.now();
    this.writeNames();
    const running = this.find();
    if (running !== undefined) signalProcess(running, 'SIGHUP');
  }

  /** Stops dnsmasq and deletes the pid file. Leases and hosts files stay. Safe to repeat. */
  async stop(): Promise<void> {
    this.dropReloads();
    this.served = undefined;
    this.dropProjects();
    await this.helper.stop();
    rmSync(this.paths.pid, { force: true });
    rmSync(this.paths.raw, { force: true });
    rmSync(this.paths.names, { force: true });
  }

  private async restart(args: readonly string[]): Promise<void> {
    await this.helper.stop();
    this.args = args;
    await this.helper.ensure();
  }

  private async start(): Promise<ProcessIdentity> {
    const { args } = this;
    // The children for TCP clients outlive a crash, and keep the ports.
    for (const child of this.processes()) await endProcess(child, PROGRAM, 'SIGKILL');
    let readyAtMs: number | undefined;
    this.isStarting = true;
    rmSync(this.paths.pid, { force: true });
    const process = await launchDetached([PROGRAM, ...args], {
      log: this.paths.log,
      // Dropping privileges is the last thing dnsmasq does before it serves: every socket is bound by then.
      isReady: ({ pid }) => (inspectProcess(pid)?.uid ?? 0) !== 0 || performance.now() > (readyAtMs ??= performance.now() + READY_MS_MAX),
      failure: (how, said) =>
        new Fault('internal', `The DNS and DHCP service exited prematurely: ${how} (${JSON.stringify(said)})`, { args }),
    }).finally(() => (this.isStarting = false));
    this.save(process, args);
    return process;
  }

  /** Undefined if it does not run. */
  find(): (ProcessIdentity & { readonly argv: readonly string[] }) | undefined {
    const text = readText(this.paths.pid);
    const recorded = parsePidFile(text ?? '');
    if (recorded !== undefined) {
      const status = inspectProcess(recorded.pid);
      if (status === undefined || !this.isOurs(status.argv)) return undefined;
      return recorded.startTicks === undefined || recorded.startTicks === status.startTicks ? status : undefined;
    }
    if (readText(this.paths.raw) === undefined) return undefined;
    return this.processes()[0];
  }

  /** A server in a container, or in other namespaces, has the same paths, so the arguments alone do not tell. */
  private processes(): (ProcessIdentity & { readonly argv: readonly string[] })[] {
    return processesNamed(PROGRAM).filter(({ pid, argv }) => this.isOurs(argv) && isBesideDaemon(pid));
  }

  private isWorking(): boolean {
    const running = this.find();
    return running !== undefined && /\) [RD] /.test(readText(`/proc/${running.pid}/stat`) ?? '');
  }

  private isOurs(argv: readonly string[]): boolean {
    return (argv[0] ?? '').endsWith(PROGRAM) && argv.includes(`--conf-file=${this.paths.raw}`);
  }

  private save({ pid, startTicks }: ProcessIdentity, args: readonly string[]): void {
    const text = pidFile({ pid, startTicks, args });
    if (readText(this.paths.pid) !== text) replaceFile(this.paths.pid, text);
  }

  /** Writes the names from the host's `/etc/hosts`. dnsmasq rereads them on every SIGHUP. */
  private writeNames(): boolean {
    return replaceChanged(this.paths.names, servedNames(readText(HOST_NAMES) ?? ''));
  }

  private writeHosts(wanted: ReadonlyMap<string, string>): boolean {
    this.hosts = new Map(wanted);
    return replaceDirectory(this.paths.hosts, wanted);
  }
}

function addressesIn(line = ''): string[] {
  const { hwaddr, ipv4, ipv6 } = parseHostLine(line);
  return [hwaddr, ipv4, ipv6].filter((address) => address !== undefined);
}

const sameWords = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((word, index) => word === b[index]);

/** YAML with the fields of Incus' file (scripts read `pid:`), and the start time. */
export function pidFile({ pid, startTicks, args }: ProcessIdentity & { readonly args: readonly string[] }): string {
  const lines = [`name: ${PROGRAM}`, `args: [${args.map((word) => JSON.stringify(word)).join(', ')}]`, 'apparmor: ""', 'cwd: ""'];
  lines.push(`pid: ${pid}`, 'uid: 0', 'gid: 0', 'set_groups: false', 'sysprocattr: null', `start_ticks: ${startTicks}`);
  return `${lines.join('\n')}\n`;
}

/** Also reads Incus' files, which have no start time. */
export function parsePidFile(text: string): { pid: number; startTicks: string | undefined } | undefined {
  const pid = Number(/^pid: (\d+)$/m.exec(text)?.[1] ?? '0');
  if (pid <= 1) return undefined;
  return { pid, startTicks: /^start_ticks: (\d+)$/m.exec(text)?.[1] };
}

import { hostname } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { invalid } from '@incus/base/fault.js';
import { findSidecar } from '@incus/drivers/host/programs/sidecar-path.js';
import { type HandedDescriptor, handedDescriptors, handedSocket } from '@incus/drivers/host/programs/service-manager.js';
import { port } from '../port.js';

const USUAL_DIR = '/var/lib/incus';

/** Where everything of this member lies. All absolute. */
export interface Paths {
  readonly dir: string;
  readonly socket: string;
  readonly database: string;
  /** What holds them: in it are the cluster's log and snapshots, too. */
  readonly databases: string;
  readonly localDatabase: string;
  readonly logs: string;
  readonly run: string;
  /** Holds the lease of a packaged daemon, whose `run` is on the system disk. */
  readonly leaseMemory: string | undefined;
  readonly cache: string;
  readonly images: string;
  readonly containers: string;
  readonly storagePools: string;
  readonly networks: string;
  readonly devices: string;
  /** The records of changed blocks, for backups and replication. */
  readonly diskChanges: string;
  /** Copies of host paths, for the rollbacks of stacks. */
  readonly stackData: string;
  /** Where device files of the host are, and come and go. */
  readonly hostDevices: string;
  /** Below which `/sys`, `/dev` and `/run/udev` say what hardware there is to pass to instances; empty for the real ones. */
  readonly hardware: string;
  readonly guestApi: string;
  /** With the socket at which agents of virtual machines ask their host. Containers do not see it. */
  readonly machineApi: string;
  readonly serverCertificate: string;
  readonly serverKey: string;
  /** Certificate of the authority in PKI mode, and what it revoked. */
  readonly authority: string;
  readonly revocations: string;
  /** What every member of a cluster shows to clients. */
  readonly clusterCertificate: string;
  readonly clusterKey: string;
  /** Path of `incus-sidecar`. Empty if it was not found. */
  readonly sidecar: string;
}

/** A directory with static pages. */
export interface Pages {
  readonly folder: string;
  /** False for pages that the operator has named. */
  readonly isBuiltIn: boolean;
}

/** Everything the environment and the command line decide, read once. */
export interface Settings {
  readonly paths: Paths;
  readonly group: string | undefined;
  readonly logFile: string | undefined;
  readonly verbose: boolean;
  readonly debug: boolean;
  /** Run on fake drivers: no root, no containers, everything else real. */
  readonly fake: boolean;
  /** With `fake`: also a driver `cephfs`, whose `source` is a directory of this host. */
  readonly fakesCephfs?: boolean;
  /** With `fake`: its only driver, `dir`, counts as one that enforces sizes. */
  readonly fakesSizes?: boolean;
  /** Served at /ui/. */
  readonly webInterface: Pages;
  /** Served at /documentation/. */
  readonly documentation: Pages;
  /** Directory with agents for virtual machines, `incus-agent.linux.ARCHITECTURE`; empty takes the one of the distribution. */
  readonly agentPath: string;
  /** Host name of the machine: the server's name while it is alone. */
  readonly hostName: string;
  /** Where systemd wants to hear that the daemon is ready. */
  readonly notifySocket: string | undefined;
  /** Descriptor of the unix socket, where systemd listens on it for the daemon. */
  readonly handedSocket: number | undefined;
  /** All sockets that systemd has passed. */
  readonly handed: readonly HandedDescriptor[];
  /** How long a restart waits for sessions, operations and long requests. */
  readonly restartPatienceMs: number;
  /** The shell command that upgrades this member; empty if root has set none. */
  readonly upgradeCommand: string;
  /** The shell command that reboots the host; empty if root has set none. */
  readonly rebootCommand: string;
  /** The same for `incus cluster shutdown --power-off`. */
  readonly powerOffCommand: string;
}
export const Settings = port('Settings');

export interface Flags {
  readonly group?: string;
  readonly logfile?: string;
  readonly verbose?: boolean;
  readonly debug?: boolean;
  readonly fake?: boolean;
}

/**
 * The only reader of environment variables in the daemon; the drivers read those for firmware and AppArmor themselves.
 * @param environment INCUS_DIR moves logs, cache and run files below itself, as in Incus. The packages' unit sets it.
 * @param home The top of the checkout, or of the packages' tree, which has the same shape.
 */
export function readSettings(flags: Flags, environment: Readonly<Record<string, string | undefined>>, home = ownHome()): Settings {
  const chosen = environment['INCUS_DIR'];
  const dir = resolve(chosen === undefined || chosen === '' ? USUAL_DIR : chosen);
  const own = chosen !== undefined && chosen !== '';
  const chosenSocket = environment['INCUS_SOCKET'];
  const socket = chosenSocket === undefined || chosenSocket === '' ? join(dir, 'unix.socket') : resolve(chosenSocket);
  const isFake = flags.fake ?? environment['INCUS_FAKE'] === '1';
  return {
    paths: {
      dir,
      socket,
      database: join(dir, 'database', 'global', 'db.bin'),
      databases: join(dir, 'database'),
      localDatabase: join(dir, 'database', 'local.db'),
      logs: own ? join(dir, 'logs') : '/var/log/incus',
      run: own ? join(dir, 'run') : '/run/incus',
      leaseMemory: own && dir === USUAL_DIR ? '/run/incus-ts' : undefined,
      cache: own ? join(dir, 'cache') : '/var/cache/incus',
      images: join(dir, 'images'),
      containers: join(dir, 'containers'),
      storagePools: join(dir, 'storage-pools'),
      networks: join(dir, 'networks'),
      devices: join(dir, 'devices'),
      diskChanges: join(dir, 'disk-changes'),
      stackData: join(dir, 'stack-data'),
      hostDevices: resolve(environment['INCUS_DEVMONITOR_DIR'] || '/dev'),
      hardware: isFake ? join(dir, 'hardware') : '',
      guestApi: join(dir, 'guestapi'),
      machineApi: join(dir, 'machineapi'),
      serverCertificate: join(dir, 'server.crt'),
      serverKey: join(dir, 'server.key'),
      authority: join(dir, 'server.ca'),
      revocations: join(dir, 'ca.crl'),
      clusterCertificate: join(dir, 'cluster.crt'),
      clusterKey: join(dir, 'cluster.key'),
      sidecar: findSidecar(environment),
    },
    group: flags.group,
    logFile: flags.logfile ? resolve(flags.logfile) : undefined,
    verbose: flags.verbose ?? false,
    debug: flags.debug ?? false,
    fake: isFake,
    ...(environment['INCUS_FAKE_CEPHFS'] === '1' ? { fakesCephfs: true } : {}),
    ...(isFake && environment['INCUS_FAKE_SIZES'] !== '0' ? { fakesSizes: true } : {}),
    webInterface: pagesOf(environment['INCUS_UI'], join(home, 'apps/console/dist/site')),
    documentation: pagesOf(environment['INCUS_DOCUMENTATION'], join(home, 'apps/incusd/dist/manual')),
    agentPath: environment['INCUS_AGENT_PATH'] ? resolve(environment['INCUS_AGENT_PATH']) : '',
    hostName: hostname(),
    notifySocket: environment['NOTIFY_SOCKET'],
    handedSocket: handedSocket(socket, environment),
    handed: handedDescriptors(environment),
    restartPatienceMs: restartSeconds(environment['INCUS_RESTART_TIMEOUT'] || '20') * 1000,
    upgradeCommand: environment['INCUS_UPGRADE_COMMAND'] ?? '',
    powerOffCommand: environment['INCUS_POWEROFF_COMMAND'] ?? '',
    rebootCommand: environment['INCUS_REBOOT_COMMAND'] ?? '',
  };
}

const pagesOf = (chosen: string | undefined, builtIn: string): Pages =>
  chosen ? { folder: resolve(chosen), isBuiltIn: false } : { folder: builtIn, isBuiltIn: true };

/** This code is below `apps/incusd`, whether it runs as source, compiled or bundled. */
const ownHome = (): string => fileURLToPath(import.meta.url).replace(/^(.*\/)apps\/incusd\/.*$/, '$1');

function restartSeconds(text: string): number {
  if (!/^\d{1,5}$/.test(text)) throw invalid(`INCUS_RESTART_TIMEOUT must be a number of seconds, not ${JSON.stringify(text)}`);
  return Number(text);
}

import { constants as system } from 'node:os';
import { join } from 'node:path';
import { CAPABILITIES } from '@incus/api/instances/oci-process.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { ConfinedTree } from '../../image/archive/confined-tree.js';
import { hostIdOf } from '../spec/id-range.js';
import type { ApplicationSpec, ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { chmod, chown, constants, copyFile, mkdir, readFile, writeFile } from '../../host/lanes/files.js';
import { type ApplicationFiles, INIT_PATH } from './application-files.js';
import { prepareNames } from './application-names.js';
import { signalNumber } from './halt-signal.js';
import { parseRawLxc, PRIVILEGED_DROPS } from './lxc-config.js';

/** Commands that have to be the first process. Incus has the same list. */
const INIT_SYSTEMS: ReadonlySet<string> = new Set(['/init', '/sbin/init', '/s6-init', '/usr/bin/init']);
/** These are systemd or the like, for which SIGTERM does not mean "halt". */
const SYSTEM_INITS: ReadonlySet<string> = new Set(['/sbin/init', '/usr/bin/init']);
const GID_MAX = 2 ** 31 - 1;

/**
 * Writes the files of an application container. @returns The spec that LXC starts: with these files mounted, and without the environment,
 * which the command gets from our init. @throws Fault `invalid`
 */
export async function prepareApplication(
  spec: ContainerSpec,
  application: ApplicationSpec,
  files: ApplicationFiles,
  sidecarPath: string,
): Promise<ContainerSpec> {
  const order = orderOf(spec, application);
  await Promise.all([mkdir(files.shown, { recursive: true, mode: 0o711 }), mkdir(files.run, { recursive: true, mode: 0o700 })]);
  const names = await prepareNames(spec, files);
  const write = (path: string, text: string): Promise<void> => writeFile(path, text).then(() => chmod(path, 0o644));
  await Promise.all([
    // A copy, because root of a privileged container could overwrite the program that runs as its first process.
    copyFile(sidecarPath, files.init, constants.COPYFILE_FICLONE).then(() => chmod(files.init, 0o755)),
    // It holds the environment. The container may read it, but must not own it: its owner could fill the disk of the host.
    writeFile(files.order, order, { mode: 0o600 })
      .then(() => chown(files.order, 0, hostIdOf(spec.idmap, 'gid', 0) ?? 0))
      .then(() => chmod(files.order, 0o640)),
    ...(['hosts', 'hostname', 'resolvConf'] as const).map((file) => write(files[file], names[file])),
    getsStopSignal(application) ? writeFile(files.haltSignal, String(stopSignalOf(application))) : undefined,
  ]);
  const { hosts, resolvConf } = spec.sharedNetwork?.kind === 'instance' ? spec.sharedNetwork : files;
  const network = { '/etc/hosts': hosts, '/etc/hostname': files.hostname, '/etc/resolv.conf': resolvConf };
  // A disk device at the same path wins.
  const own = Object.entries(network).filter(([target]) => !spec.mounts.some((mount) => mount.target === target));
  if (spec.rootReadonly) await makeMountPoints(spec.rootfsPath, Object.keys(network));
  const mounts = [[INIT_PATH, files.init], [`${INIT_PATH}-order`, files.order], ...own].map(([target = '', source = '']) =>
    fileMount(source, target),
  );
  return {
    ...spec,
    init: { application, environment: {} },
    mounts: [...spec.mounts, ...mounts],
    config: { ...sysctlsOf(spec), ...spec.config },
  };
}

/** Lets the command run, once the devices of the container are set up. init.c waits for the first byte of its order. */
export async function releaseApplication(files: ApplicationFiles): Promise<void> {
  await writeFile(files.order, '1', { flag: 'r+' });
}

/** The stop signal of an image whose command is the first process. Otherwise our init translates the usual signal. */
export async function applicationHaltSignal(files: ApplicationFiles): Promise<number | undefined> {
  return signalNumber((await ifPresent(readFile(files.haltSignal, 'utf8'))) ?? '');
}

const isInitSystem = ({ command }: Pick<ApplicationSpec, 'command'>): boolean => INIT_SYSTEMS.has(command[0] ?? '');

/** Whether the daemon sends the stop signal itself, instead of the halt signal of a system container. */
export const getsStopSignal = (application: Pick<ApplicationSpec, 'command' | 'stopSignal'>): boolean =>
  isInitSystem(application) && (application.stopSignal !== '' || !SYSTEM_INITS.has(application.command[0] ?? ''));

function stopSignalOf({ stopSignal }: ApplicationSpec): number {
  const signal = stopSignal === '' ? system.signals.SIGTERM : signalNumber(stopSignal);
  if (signal === undefined) throw invalid(`The image has an unknown stop signal ${quote(stopSignal.slice(0, 40))}`);
  return signal;
}

/** See init.c. */
function orderOf(spec: ContainerSpec, application: ApplicationSpec): string {
  const { command, cwd, uid, gid, groups } = application;
  for (const [kind, id] of [['uid', uid] as const, ['gid', gid] as const]) {
    if (hostIdOf(spec.idmap, kind, id) === undefined)
      throw invalid(`The ID map of the container does not have the ${kind} ${id}. Set oci.${kind}`);
  }
  const variables = Object.entries(spec.init.environment).map(([name, value]) => `${name}=${value}`);
  const mapped = groups.filter((group) => hostIdOf(spec.idmap, 'gid', group) !== undefined);
  const role = isInitSystem(application) ? 'init' : 'child';
  const options = `${application.noNewPrivileges === true ? 'n' : ''}${application.readonlyRoot === true ? 'r' : ''}`;
  const process = [uid, gid, mapped.join(','), cwd, stopSignalOf(application), role, boundingSet(spec, application), options];
  const fields = [...process, variables.length, ...variables, ...command];
  // No DHCP client reports a shared network as ready.
  return `0${spec.sharedNetwork === undefined ? 0 : 1}${fields.map((field) => `${field}\0`).join('')}`;
}

function boundingSet({ privileged, config }: ContainerSpec, { capabilities }: ApplicationSpec): bigint {
  if (capabilities === undefined) return -1n;
  const isDropping = privileged && !parseRawLxc(config['raw.lxc'] ?? '').some(([key, value]) => key === 'lxc.cap.drop' && value === '');
  const dropped = isDropping ? capabilities.find((name) => PRIVILEGED_DROPS.includes(name)) : undefined;
  if (dropped !== undefined)
    throw invalid(
      `A privileged container does not get the capability ${quote(dropped)}. Remove it from oci.capabilities, or add "lxc.cap.drop=" to raw.lxc`,
    );
  return capabilities.reduce((set, name) => set | (1n << BigInt(CAPABILITIES.indexOf(name))), 0n);
}

const rangesOf = ({ idmap }: ContainerSpec, kind: 'uid' | 'gid'): ContainerSpec['idmap'] =>
  idmap.filter((range) => range.kind !== (kind === 'uid' ? 'gid' : 'uid'));

/** As in Docker, every user may ping and listen on low ports. */
function sysctlsOf(spec: ContainerSpec): Record<string, string> {
  if (spec.sharedNetwork !== undefined) return {};
  const last = spec.privileged ? GID_MAX : Math.max(0, ...rangesOf(spec, 'gid').map(({ containerId, count }) => containerId + count - 1));
  return {
    'linux.sysctl.net.ipv4.ip_unprivileged_port_start': '0',
    'linux.sysctl.net.ipv4.ping_group_range': `0 ${Math.min(last, GID_MAX)}`,
  };
}

const fileMount = (source: string, target: string): MountSpec => ({
  ...{ device: target, source, target, readonly: true, recursive: false, isFile: true, idmapped: false, options: [] },
});

/** LXC cannot create them on a read-only root. */
async function makeMountPoints(rootfsPath: string, paths: readonly string[]): Promise<void> {
  await ConfinedTree.use(rootfsPath, async (tree) => {
    for (const path of paths) if ((await tree.stat(path)) === undefined) await tree.writeFile(path, '', { uid: 0, gid: 0, mode: 0o644 });
  });
  for (const name of ['dev', 'proc', 'sys']) {
    await mkdir(join(rootfsPath, name), { mode: 0o755 }).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
    });
  }
}

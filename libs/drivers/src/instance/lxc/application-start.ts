import { constants as system } from 'node:os';
import { join } from 'node:path';
import { CAPABILITIES } from '@incus/api/instances/oci-process.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { hostIdOf, rootOf } from '../spec/id-range.js';
import type { ApplicationSpec, ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { chmod, chown, constants, copyFile, mkdir, readFile, writeFile } from '../../host/lanes/files.js';
import { type ApplicationFiles, INIT_PATH } from './application-files.js';
import { hostnameOf, prepareNames } from './application-names.js';
import { signalNumber } from './halt-signal.js';
import { parseRawLxc, PRIVILEGED_DROPS } from './lxc-config.js';
import { makeWritableFiles } from './writable-files.js';
import type { Target } from './mount-target.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { parseOciFiles } from '@incus/api/instances/oci-files.js';

/** Commands that have to be the first process. Incus has the same list. */
const INIT_SYSTEMS: ReadonlySet<string> = new Set(['/init', '/sbin/init', '/s6-init', '/usr/bin/init']);
/** These are systemd or the like, for which SIGTERM does not mean "halt". */
const SYSTEM_INITS: ReadonlySet<string> = new Set(['/sbin/init', '/usr/bin/init']);
const NAME_PATHS = { hosts: '/etc/hosts', hostname: '/etc/hostname', resolvConf: '/etc/resolv.conf' };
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
  await makeWritableFiles(spec, files, names);
  await Promise.all([
    // A copy, because root of a privileged container could overwrite the program that runs as its first process.
    copyFile(sidecarPath, files.init, constants.COPYFILE_FICLONE).then(() => chmod(files.init, 0o755)),
    // It holds the environment. The container may read it, but must not own it: its owner could fill the disk of the host.
    writeFile(files.order, order, { mode: 0o600 })
      .then(() => chown(files.order, 0, hostIdOf(spec.idmap, 'gid', 0) ?? 0))
      .then(() => chmod(files.order, 0o640)),
    writeFile(files.givenHostname, names.hostname),
    getsStopSignal(application) ? writeFile(files.haltSignal, String(stopSignalOf(application))) : undefined,
  ]);
  const mounts = [
    fileMount(files.init, INIT_PATH, true),
    fileMount(files.order, `${INIT_PATH}-order`, true),
    ...(application.hasTerminal === false ? [fileMount(files.output, `${INIT_PATH}-output`, false)] : []),
    ...nameMounts(spec, files),
  ];
  return {
    ...spec,
    init: { application, environment: {} },
    mounts: [...sharedMemory(spec, application, files), ...spec.mounts, ...mounts],
    config: { ...sysctlsOf(spec), ...spec.config },
  };
}

/** The container could resize a tmpfs that LXC mounts in its user namespace. Without a size, LXC does that: see `applicationLines`. */
function sharedMemory({ idmap }: ContainerSpec, { shmBytes }: ApplicationSpec, files: ApplicationFiles): MountSpec[] {
  if (shmBytes === undefined) return [];
  const made = { kind: 'tmpfs', bytes: shmBytes, defaults: { ...rootOf(idmap), mode: 0o1777 }, chosen: {} } as const;
  return [{ ...fileMount(join(files.shown, 'application.shm'), '/dev/shm', false), isFile: false, options: ['nosuid'], made }];
}

/** A disk device at the same path wins. */
function nameMounts({ sharedNetwork, rootReadonly, init, mounts }: ContainerSpec, files: ApplicationFiles): MountSpec[] {
  const owner = sharedNetwork?.kind === 'instance' ? sharedNetwork : undefined;
  const readonly = rootReadonly || init.application?.readonlyRoot === true;
  return [
    fileMount((owner ?? files).hosts, NAME_PATHS.hosts, readonly),
    fileMount(files.hostname, NAME_PATHS.hostname, readonly),
    fileMount((owner ?? files).resolvConf, NAME_PATHS.resolvConf, readonly),
  ].filter(({ target }) => !mounts.some((mount) => mount.target === target));
}

/** The files that are mounted into a running container without being devices. */
export function applicationTargets(config: ContainerSpec['config']): Target[] {
  if (!isApplication(config)) return [];
  const given = parseOciFiles(config['oci.files'] ?? '');
  const paths = [...Object.values(NAME_PATHS), ...(typeof given === 'string' ? [] : given.map(({ path }) => path))];
  return paths.map((target) => ({ device: target, target }));
}

/** Lets the command run, once the devices of the container are set up. init.c waits for the first byte of its order. */
export async function releaseApplication(files: ApplicationFiles): Promise<void> {
  await writeFile(files.order, '1', { flag: 'r+' });
}

/** The stop signal of an image whose command is the first process. Otherwise our init translates the usual signal. */
export async function applicationHaltSignal(files: ApplicationFiles): Promise<number | undefined> {
  return signalNumber((await ifPresent(readFile(files.haltSignal, 'utf8'))) ?? '');
}

const isFirstProcess = ({ command, hasInit }: Pick<ApplicationSpec, 'command' | 'hasInit'>): boolean =>
  hasInit === undefined ? INIT_SYSTEMS.has(command[0] ?? '') : !hasInit;

/** Whether the daemon sends the stop signal itself, instead of the halt signal of a system container. */
export const getsStopSignal = (application: Pick<ApplicationSpec, 'command' | 'stopSignal' | 'hasInit'>): boolean =>
  isFirstProcess(application) && (application.stopSignal !== '' || !SYSTEM_INITS.has(application.command[0] ?? ''));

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
  const isLikeDocker = application.hasInit !== undefined;
  const environment = { ...(isLikeDocker ? { HOSTNAME: hostnameOf(spec) } : {}), ...spec.init.environment };
  const variables = Object.entries(environment).map(([name, value]) => `${name}=${value}`);
  const mapped = [...new Set(isLikeDocker ? [gid, ...groups] : groups)].filter((group) => hostIdOf(spec.idmap, 'gid', group) !== undefined);
  const role = isFirstProcess(application) ? 'init' : 'child';
  const options = optionLetters(application);
  const process = [uid, gid, mapped.join(','), cwd, stopSignalOf(application), role, boundingSet(spec, application), options];
  const fields = [...process, variables.length, ...variables, ...command];
  // No DHCP client reports a shared network as ready.
  return `0${spec.sharedNetwork === undefined ? 0 : 1}${fields.map((field) => `${field}\0`).join('')}`;
}

function optionLetters(application: ApplicationSpec): string {
  const options = {
    n: application.noNewPrivileges,
    r: application.readonlyRoot,
    p: application.hasTerminal === false,
    e: application.hasEmptyInput,
    t: application.hasTerminal ?? !isFirstProcess(application),
    u: application.hasInit,
  };
  return Object.entries(options)
    .map(([letter, isSet]) => (isSet === true ? letter : ''))
    .join('');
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

export const fileMount = (source: string, target: string, readonly: boolean): MountSpec => ({
  device: target,
  source,
  target,
  readonly,
  recursive: false,
  isFile: true,
  idmapped: false,
  options: [],
});

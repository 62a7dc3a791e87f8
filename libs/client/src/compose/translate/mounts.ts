import type { OciFile } from '@incus/api/instances/oci-files.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { isTimeZonePath } from '@incus/api/server/stack-data.js';
import type { YamlValue } from '../yaml-value.js';
import { modeOf } from '../load/scalars.js';
import { volumeOwnerOf } from './dependencies.js';
import { given, oneOf, requireKnownKeys, sizeOf } from './known-keys.js';
import { base64Of, SENT_BYTES_MAX } from './sent-files.js';
import { SOCKET_ADVICE } from './service-keys.js';
import { deviceName, servicesOf, type Stack } from './stack.js';
import { type StackVolume, volumeObject } from './volumes.js';
import { backupChoice } from './backup-choice.js';
import type { VolumeFill, VolumeUpdate } from '../described.js';
import { homeOf, type PathHome } from './path-homes.js';
import { DIRECTORY_MODE } from './path-volumes.js';
import { isOfClient } from './relative-paths.js';
import { timeZoneFile } from './restricted-keys.js';

/** One path in a container: a disk device, or a file that is sent along. */
export interface Mount {
  readonly disk?: ConfigMap;
  readonly file?: OciFile | undefined;
  /** A volume that the disk needs, and that the file does not declare. */
  readonly volume?: ApplyObject;
  readonly fill?: VolumeFill | undefined;
  readonly update?: VolumeUpdate | undefined;
}

/** By their keys. Undefined for one that has an error. */
export type Volumes = ReadonlyMap<string, StackVolume | undefined>;

const TMPFS = { type: 'disk', source: 'tmpfs:', 'initial.mode': '1777' };
const TMPFS_FLAGS = ['noexec', 'nosuid', 'nodev', 'noatime', 'nodiratime', 'relatime'];

function pathOf(at: YamlValue, written: string): string {
  const path = written.replace(/\/(\.?(\/|$))+/g, '/').replace(/(?<=.)\/$/, '');
  return path.startsWith('/') && path !== '/' ? path : at.fail('the path in the container must be absolute, and not /');
}

/** A path of the client, for a server that cannot reach it. */
function sentFile(value: YamlValue, source: string, path: string, { files }: Stack): OciFile {
  const local = files.resolve(value.directory, source);
  const facts = files.stat(local);
  const isSendable = facts?.kind === 'file' && facts.size <= SENT_BYTES_MAX;
  if (isSendable && value.get('read_only').flag())
    return { path, content: base64Of(files.read(local)), mode: facts.mode & 0o777, uid: facts.uid, gid: facts.gid };
  const way = isSendable
    ? 'Make the mount read-only (:ro), and the file is sent along'
    : 'Use a named volume for data and "configs" for single files, or an absolute path of the server';
  return value.fail(`${source} is a path of this client, and the service runs elsewhere. ${way}`);
}

function plainHomeOf(value: YamlValue, source: string, { server, files }: Stack): PathHome {
  if (server.isLocal && /^[A-Za-z]:[/\\]/.test(source))
    files.warn(`${source} is a path of Windows. On this server it names ${files.resolve(value.directory, source)}`);
  if (server.isLocal) return { kind: 'host', path: files.resolve(value.directory, source) };
  return source.startsWith('/') ? { kind: 'host', path: source.replace(/\/+/g, '/').replace(/(?<=.)\/$/, '') } : { kind: 'sent' };
}

function bindOf(value: YamlValue, key: string, source: string, path: string, stack: Stack, isCreated: boolean): Mount {
  const [{ server, files }, bind] = [stack, value.get('bind')];
  requireKnownKeys(bind, ['propagation', 'create_host_path', 'recursive', 'selinux']);
  if (source === '') value.fail('a bind mount needs a source');
  if (/(^|\/)(docker|podman)\.sock(\.raw)?$/.test(source) || /^(\/var)?\/run\/docker\.sock$/.test(path))
    value.fail(`Docker's socket ${source} is not supported. ${SOCKET_ADVICE}`);
  const { data } = stack.layout;
  if (data?.blocks_time_zone && isTimeZonePath(source) && !data.disks.some((disk) => disk.source === source))
    return { file: timeZoneFile(value, source, path, stack) };
  const home = data !== undefined && isOfClient(source) ? homeOf(value, source, stack, data) : plainHomeOf(value, source, stack);
  if (home.kind === 'sent') return { file: sentFile(value, source, path, stack) };
  if (home.kind === 'volume') {
    const { volume, fill, update } = home;
    const isSubdirectory = home.file === '' && home.source !== volume.name;
    return {
      disk: { type: 'disk', pool: volume.pool, source: home.source, ...(isSubdirectory ? DIRECTORY_MODE : {}) },
      volume,
      fill,
      update,
    };
  }
  const onHost = home.path;
  if (server.isLocal && !isCreated && files.stat(onHost) === undefined) value.fail(`${onHost} does not exist. Create it first`);
  const isRecursive = oneOf(bind.get('recursive'), ['enabled', 'disabled', 'readonly']) !== 'disabled';
  const disk = given({
    ...{ type: 'disk', source: onHost, propagation: bind.get('propagation').text() },
    // As in Docker, the container sees the owners that the host has.
    shift: 'auto',
    recursive: isRecursive && 'true',
    'source.create': isCreated && 'true',
    'source.backup': backupChoice(value, source, { service: key, path, source: onHost }, stack),
    'source.shared': value.get('x-incus').get('shared').flag() && 'true',
  });
  return { disk };
}

function volumeMountOf(value: YamlValue, key: string, path: string, stack: Stack, volumes: Volumes): Mount {
  const [source, options] = [value.get('source').text(), value.get('volume')];
  requireKnownKeys(options, ['nocopy', 'subpath', 'labels'].slice(0, source === '' ? 3 : 2));
  const below = (name: string): string => [name, options.get('subpath').text()].filter((part) => part !== '').join('/');
  requireKnownKeys(value.get('x-incus'), ['backup']);
  const choice = { 'source.backup': !value.get('x-incus').get('backup').flag(true) && 'false' };
  const diskOf = ({ pool, name }: ApplyObject): ConfigMap =>
    given({ type: 'disk', pool, source: below(name), 'initial.copy': !options.get('nocopy').flag() && 'true', ...choice });
  if (source === '') {
    const volume = volumeObject(stack, deviceName(stack, `${stack.name}_${key}_`, path).replace('_-', '_'), options);
    return { disk: diskOf(volume), volume };
  }
  if (!volumes.has(source)) value.fail(`the volume ${quote(source)} is not listed under "volumes"`);
  const declared = volumes.get(source);
  if (declared === undefined) return {};
  return 'object' in declared ? { disk: diskOf(declared.object) } : bindOf(value, key, below(declared.directory), path, stack, false);
}

function mountOf(value: YamlValue, key: string, path: string, stack: Stack, volumes: Volumes): Mount {
  requireKnownKeys(value, ['type', 'source', 'target', 'read_only', 'volume', 'bind', 'tmpfs', 'consistency']);
  const type = oneOf(value.get('type'), ['volume', 'bind', 'tmpfs']) || value.fail('expected a type: volume, bind or tmpfs');
  for (const other of ['volume', 'bind', 'tmpfs'])
    if (other !== type && value.get(other).entries().size > 0) value.get(other).fail(`these options need "type: ${other}"`);
  if (type === 'volume') return volumeMountOf(value, key, path, stack, volumes);
  if (type === 'bind')
    return bindOf(value, key, value.get('source').text(), path, stack, value.get('bind').get('create_host_path').flag(true));
  const [options, mode] = [value.get('tmpfs'), value.get('tmpfs').get('mode')];
  requireKnownKeys(options, ['size', 'mode']);
  return { disk: { ...TMPFS, ...given({ size: sizeOf(options.get('size')), 'initial.mode': mode.isGiven && modeOf(mode).toString(8) }) } };
}

function tmpfsOf(value: YamlValue): ConfigMap {
  const options = (value.text().split(':')[1] ?? '').split(',');
  const keys = options.flatMap((option): [string, string][] => {
    const [name = '', text = ''] = option.split('=');
    if (name === 'size') return [['size', sizeOf(value.with(text))]];
    if (name === 'ro') return [['readonly', 'true']];
    if (['mode', 'uid', 'gid'].includes(name)) return [[`initial.${name}`, text]];
    return ['', 'rw', 'exec', 'suid', ...TMPFS_FLAGS].includes(name)
      ? []
      : value.fail(`the option ${quote(name)} is not supported. Remove it`);
  });
  return given({
    ...TMPFS,
    ...Object.fromEntries(keys),
    'raw.mount.options': options.filter((option) => TMPFS_FLAGS.includes(option)).join(','),
  });
}

const placed = (mount: Mount, path: string, isReadOnly: boolean): Mount =>
  mount.disk === undefined ? mount : { ...mount, disk: { ...mount.disk, ...given({ path, readonly: isReadOnly && 'true' }) } };

/** The entries of `volumes_from`, `volumes` and `tmpfs` of a service, by their paths. @param users The services that take its volumes. */
export function mountsOf(key: string, stack: Stack, volumes: Volumes, users: readonly string[] = []): ReadonlyMap<string, Mount> {
  const service = stack.root.get('services').get(key);
  const own = new Map<string, Mount>();
  for (const value of service.get('volumes').items()) {
    const path = pathOf(value, value.get('target').text());
    own.set(path, placed(mountOf(value, key, path, stack, volumes), path, value.get('read_only').flag()));
  }
  for (const value of service.get('tmpfs').items()) {
    const path = pathOf(value, value.text().replace(/:.*/, ''));
    if (own.has(path)) value.fail(`${path} is mounted twice`);
    own.set(path, placed({ disk: tmpfsOf(value) }, path, false));
  }
  const taken = service
    .get('volumes_from')
    .items()
    .flatMap((entry) => {
      const owner = volumeOwnerOf(entry, stack);
      if (users.includes(owner.key)) entry.fail('the service takes its own volumes, directly or through others');
      const mounts = [...mountsOf(owner.key, stack, volumes, [...users, key])].filter(([, { disk }]) => disk?.['source'] !== TMPFS.source);
      if (mounts.length === 0 && servicesOf(stack).has(owner.key))
        entry.fail(`the service ${quote(owner.key)} has no "volumes". List the paths of its image's volumes there`);
      return mounts.map(([path, mount]) => [path, placed(mount, path, owner.isReadOnly)] as const);
    });
  return new Map([...taken, ...own]);
}

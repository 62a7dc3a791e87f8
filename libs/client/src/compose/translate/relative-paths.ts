/** Which relative mounts of a file share their data, and where the stack has bound them so far. */
import type { StackDisk } from '@incus/api/server/stack-data.js';
import type { YamlValue } from '../yaml-value.js';
import { servicesOf, type Stack } from './stack.js';

export interface Bind {
  readonly value: YamlValue;
  readonly service: string;
  /** As the file has it. */
  readonly source: string;
  /** Resolved, with slashes. */
  readonly local: string;
}

/** A relative path that lies in no other one, with the mounts of it and of what is below it. */
export interface RelativeRoot {
  readonly local: string;
  /** From the directory of the stack, such as `./data`, or from `~`. */
  readonly path: string;
  readonly binds: readonly Bind[];
}

export const isRelative = (source: string): boolean => !/^([/\\~]|[A-Za-z]:[/\\]|$)/.test(source);

/** Such as `~/data`. It is treated as a relative path, but never shares a volume with one. */
export const isInHome = (source: string): boolean => /^~\/[^/]/.test(source) && !source.split('/').includes('..');

export const isOfClient = (source: string): boolean => isRelative(source) || isInHome(source);

export const contains = (outer: string, inner: string): boolean => `${inner}/`.startsWith(`${outer}/`);

export function localPath(stack: Stack, path: string, directory = stack.directory): string {
  const resolved = stack.files.resolve(directory, path);
  return /^(\w:|\\)\\/.test(resolved) ? resolved.replaceAll('\\', '/') : resolved;
}

/** @param source As the file has it, or a path below it. */
function portablePath(stack: Stack, local: string, source: string): string {
  const home = localPath(stack, '~');
  if (isInHome(source) && contains(home, local)) return `~${local.slice(home.length)}`;
  const base = localPath(stack, '.').replace(/\/$/, '').split('/');
  const parts = local.split('/');
  const differing = base.findIndex((part, index) => part !== parts[index]);
  if (differing === -1) return ['.', ...parts.slice(base.length)].join('/');
  return [...base.slice(differing).map(() => '..'), ...parts.slice(differing)].join('/');
}

/** Empty for a mount that is no bind. */
export function writtenSourceOf(mount: YamlValue, { root }: Stack): string {
  const source = mount.get('source').text();
  if (mount.get('type').text() === 'bind') return source;
  const directory = root.get('volumes').get(source).get('driver_opts').get('device').text();
  const subpath = mount.get('volume').get('subpath').text();
  return directory !== '' && subpath !== '' ? `${directory}/${subpath}` : directory;
}

const bindsOf = (stack: Stack): Bind[] =>
  [...servicesOf(stack)].flatMap(([service, fields]) =>
    fields
      .get('volumes')
      .items()
      .flatMap((value) => {
        const source = writtenSourceOf(value, stack);
        return source === '' ? [] : [{ value, service, source, local: localPath(stack, source, value.directory) }];
      }),
  );

/** Whether no service of the file can write to the path, or below it. */
export const isReadOnly = (stack: Stack, local: string): boolean =>
  bindsOf(stack).every((bind) => !contains(local, bind.local) || bind.value.get('read_only').flag());

export function rootOf(stack: Stack, mounted: string, written: string): RelativeRoot {
  const binds = bindsOf(stack).filter(({ source }) => (isInHome(written) ? isInHome(source) : isRelative(source)));
  const local = binds.reduce((outermost, bind) => (contains(bind.local, outermost) ? bind.local : outermost), mounted);
  return { local, path: portablePath(stack, local, written), binds: binds.filter((bind) => contains(local, bind.local)) };
}

const hasTarget = ({ value }: Bind, disk: StackDisk): boolean => value.get('target').text().replace(/\/+$/, '') === disk.path;

const isDiskOf = (bind: Bind, disk: StackDisk): boolean => disk.service === bind.service && hasTarget(bind, disk);

/** The host paths of the stack that no absolute path of the file accounts for. */
function otherHostDisks(stack: Stack): StackDisk[] {
  const absolute = bindsOf(stack).filter(({ source }) => !isOfClient(source));
  return (stack.layout.data?.disks ?? []).filter((disk) => disk.pool === '' && !absolute.some((bind) => isDiskOf(bind, disk)));
}

/** Its path on the server, if the stack binds it. Each client has the file in a different directory, so only the ends of paths compare. */
export function boundPathOf(stack: Stack, root: RelativeRoot): string | undefined {
  const disks = otherHostDisks(stack);
  const found = root.binds.flatMap((bind) => {
    const end = portablePath(stack, bind.local, bind.source).replace(/^(~|\.\.?)(\/\.\.)*(?=\/|$)/, '');
    const isRenamed = (disk: StackDisk): boolean => end !== '' && (disk.service === bind.service || hasTarget(bind, disk));
    const depth = bind.local.length - root.local.length;
    return disks
      .filter((disk) => disk.source.endsWith(end) && (isDiskOf(bind, disk) || isRenamed(disk)))
      .map((disk) => ({ path: disk.source.slice(0, disk.source.length - depth), isExact: isDiskOf(bind, disk) }));
  });
  // `./a/data` also ends as `./data` does.
  const named = bindsOf(stack).filter((bind) => !contains(root.local, bind.local));
  const taken = disks.filter((disk) => named.some((bind) => isDiskOf(bind, disk))).map(({ source }) => source);
  return (found.find(({ isExact }) => isExact) ?? found.find(({ path }) => !taken.some((source) => contains(path, source))))?.path;
}

/** A host path that a service has where the file now mounts this. */
export const replacedPathOf = (stack: Stack, { binds }: RelativeRoot): string | undefined =>
  otherHostDisks(stack).find((disk) => binds.some((bind) => isDiskOf(bind, disk)))?.source;

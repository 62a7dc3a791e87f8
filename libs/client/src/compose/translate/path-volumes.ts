/** The volumes that stand for relative paths. */
import { type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import { PATH_VOLUME_KEYS, type PathVolume } from '@incus/api/server/stack-data.js';
import type { VolumeFill, VolumeUpdate } from '../described.js';
import { type ComposeFiles, EMPTY_DIGEST } from '../load/files.js';
import type { YamlValue } from '../yaml-value.js';
import { given } from './known-keys.js';
import { isReadOnly, localPath, type RelativeRoot, replacedPathOf } from './relative-paths.js';
import { deviceName, type Stack } from './stack.js';
import { defaultPool } from './volumes.js';

/** Docker creates a missing directory so. */
export const DIRECTORY_MODE = { 'initial.mode': '0755' };

export interface VolumeHome {
  readonly volume: ApplyObject;
  /** The name of the single file that it holds. Empty for a directory. */
  readonly file: string;
  readonly fill?: VolumeFill;
  readonly update?: VolumeUpdate;
}

function homeIn({ pool, name, path, file, digest }: Omit<PathVolume, 'filled'>): VolumeHome {
  const keys = given({ [PATH_VOLUME_KEYS.path]: path, [PATH_VOLUME_KEYS.file]: file, [PATH_VOLUME_KEYS.digest]: digest });
  return { volume: { ...bareObject('volume', name), pool, config: { ...keys, ...DIRECTORY_MODE }, exclusive: true }, file };
}

const nameFor = (value: YamlValue, stack: Stack, { path }: RelativeRoot): Pick<PathVolume, 'pool' | 'name' | 'path'> => ({
  pool: defaultPool(stack) ?? value.fail(`the default profile has no root disk, so the volume for ${path} has no pool. Use a named volume`),
  name: deviceName(stack, `${stack.name}_path`, `/${path.replace(/^\.\//, '')}`),
  path,
});

const formerVolumeOf = (stack: Stack, { local }: RelativeRoot): PathVolume | undefined =>
  stack.layout.data?.volumes.find(({ path }) => localPath(stack, path) === local);

export const keepVolumeAdvice = ({ pool, name }: Pick<PathVolume, 'pool' | 'name'>, digest: string): string =>
  `Send what the service needs with "incus storage volume file push", and then run "incus storage volume set ${pool} ${name} ${PATH_VOLUME_KEYS.digest}=${digest}"`;

/** An edit of the path reaches the volume, or the translation fails. */
export function keptVolume(value: YamlValue, stack: Stack, volume: PathVolume): VolumeHome {
  const { files } = stack;
  const { pool, name, path, file, digest: formerDigest } = volume;
  const source = localPath(stack, path);
  const digest = formerDigest === '' ? undefined : files.trees?.digestOf(source);
  if (digest === undefined || digest === formerDigest) return homeIn(volume);
  const kind = files.stat(source)?.kind;
  const isSent = isReadOnly(stack, source);
  // A checkout lacks the directories that a service fills. A digest of 0.5.0 has only the first part.
  if (kind === undefined || (digest === EMPTY_DIGEST && !isSent) || digest.startsWith(`${formerDigest}-`)) return homeIn(volume);
  if (!isSent)
    value.fail(
      `${path} has changed since it became volume ${pool}/${name}, which the service may have written to. If it only reads, add :ro to its mounts, and each apply sends the changes. ${keepVolumeAdvice(volume, digest)}`,
    );
  if (kind !== (file === '' ? 'directory' : 'file'))
    value.fail(`${path} was a ${file === '' ? 'directory' : 'file'} when it became volume ${pool}/${name}. Give it a different name`);
  return { ...homeIn({ ...volume, digest }), update: { source, target: `/${file}`, digest, formerDigest } };
}

/** @param source A path of `files`. */
export function filledVolume(value: YamlValue, stack: Stack, root: RelativeRoot, files: ComposeFiles, source: string): VolumeHome {
  const { kind } = files.stat(source) ?? value.fail(`${source} does not exist`);
  if (kind !== 'file' && kind !== 'directory')
    value.fail(`${root.path} is neither a file nor a directory, so it cannot be copied. Use an absolute path of the server`);
  const former = formerVolumeOf(stack, root);
  if (former?.filled) value.fail(`volume ${former.pool}/${former.name} has an earlier copy of ${root.path}. Delete or rename it first`);
  const file = kind === 'file' ? root.local.replace(/^.*\//, '') : '';
  const home = homeIn({ ...(former ?? nameFor(value, stack, root)), file, digest: files.trees?.digestOf(source) ?? '' });
  return { ...home, fill: { source, target: `/${file}`, isRetry: former !== undefined } };
}

/** An empty directory in place of a file of settings would only fail later, and would stay. */
function seemsFile(stack: Stack, { local, binds }: RelativeRoot): boolean {
  if (binds.some((bind) => bind.local !== local || bind.source.endsWith('/'))) return false;
  return /[^/]\.(?!d$)[A-Za-z]\w*$|\/[A-Z][a-z]+file$/.test(local) || (isReadOnly(stack, local) && stack.files.trees === undefined);
}

/** For a path of a client that the server cannot reach. */
export function newVolume(value: YamlValue, stack: Stack, root: RelativeRoot): VolumeHome {
  const { files } = stack;
  const { local, path } = root;
  const replaced = replacedPathOf(stack, root);
  if (replaced !== undefined && (files.trees?.digestOf(local) ?? EMPTY_DIGEST) === EMPTY_DIGEST)
    value.fail(`an empty volume for ${path} would replace ${replaced} of the server. Use that absolute path, or a named volume`);
  if (files.trees !== undefined && files.stat(local) !== undefined) return filledVolume(value, stack, root, files, local);
  const former = formerVolumeOf(stack, root);
  if (former !== undefined)
    value.fail(
      `the copy of ${path} is not complete. Apply again from the client that has it, or delete volume ${former.pool}/${former.name}`,
    );
  const kind = seemsFile(stack, root) ? files.stat(local)?.kind : 'directory';
  if (kind === undefined) value.fail(`${path} does not exist. Add the file, or write ${path}/ for an empty directory`);
  if (kind !== 'directory')
    value.fail(`only "incus apply" copies ${path} to a volume. A read-only file (:ro) of up to 512 KiB is sent along`);
  if (!value.get('bind').get('create_host_path').flag(true)) value.fail(`${path} does not exist. Create it first`);
  const named = nameFor(value, stack, root);
  files.warn(`${path} begins as the empty volume ${named.pool}/${named.name}`);
  return homeIn({ ...named, file: '', digest: EMPTY_DIGEST });
}

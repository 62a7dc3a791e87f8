/** Decides whether a relative path is a bind or a volume. A stack keeps what it has, whichever client applies it (decision 102). */
import type { PathVolume, StackData } from '@incus/api/server/stack-data.js';
import type { YamlValue } from '../yaml-value.js';
import { filledVolume, keptVolume, newVolume, type VolumeHome } from './path-volumes.js';
import { boundPathOf, contains, isInHome, isReadOnly, localPath, type RelativeRoot, rootOf } from './relative-paths.js';
import { SENT_BYTES_MAX } from './sent-files.js';
import type { Stack } from './stack.js';
import { EMPTY_DIGEST } from '../load/files.js';

export type PathHome =
  | { readonly kind: 'host'; readonly path: string }
  | { readonly kind: 'sent' }
  /** `source` is that of the disk. */
  | ({ readonly kind: 'volume'; readonly source: string } & VolumeHome);

const isUsed = ({ disks }: StackData, volume: PathVolume): boolean =>
  disks.some(({ pool, source }) => pool === volume.pool && contains(volume.name, source));

const inVolume = (home: VolumeHome, below: string): PathHome => ({
  kind: 'volume',
  ...home,
  source: home.volume.name + (home.file === '' ? below : `/${home.file}`),
});

function isSent({ files }: Stack, { local, binds }: RelativeRoot): boolean {
  if (!binds.every(({ value }) => value.get('read_only').flag())) return false;
  const facts = files.stat(local);
  return facts?.kind === 'file' && facts.size <= SENT_BYTES_MAX;
}

export function homeOf(value: YamlValue, source: string, stack: Stack, data: StackData): PathHome {
  const { server, files, conversion } = stack;
  const local = localPath(stack, source, value.directory);
  const root = rootOf(stack, local, source);
  const below = local.slice(root.local.length);
  const bound = boundPathOf(stack, root);
  // A conversion that has failed, or was rolled back, leaves a volume beside the bind.
  const volumes = data.volumes
    .filter((one) => isInHome(one.path) === isInHome(root.path))
    .filter((one) => one.filled && (bound === undefined || isUsed(data, one)));
  const kept = volumes.find(({ path }) => contains(localPath(stack, path), root.local));
  if (kept !== undefined) return inVolume(keptVolume(value, stack, kept), local.slice(localPath(stack, kept.path).length));
  const inner = volumes.find(({ path }) => contains(root.local, localPath(stack, path)));
  if (inner !== undefined)
    value.fail(
      `${root.path} contains ${inner.path}, whose data is in volume ${inner.pool}/${inner.name}. Mount its other parts one by one`,
    );
  if (conversion !== undefined && bound !== undefined && localPath(stack, conversion.path) === root.local) {
    if (data.restricted) value.fail('the host paths of a restricted project are not converted. Use a named volume, and copy the files');
    return inVolume(filledVolume(value, stack, root, conversion.files, bound), below);
  }
  if (server.isLocal) return { kind: 'host', path: local };
  if (isSent(stack, root)) return { kind: 'sent' };
  if (bound === undefined) return inVolume(newVolume(value, stack, root), below);
  const hasFiles = (): boolean => (files.trees?.digestOf(root.local) ?? EMPTY_DIGEST) !== EMPTY_DIGEST;
  if (root.local !== bound && isReadOnly(stack, root.local) && hasFiles())
    value.fail(
      `${root.path} is the path ${bound} of the server, so the files of this client would not arrive. Write that absolute path, or run "incus stack convert ${stack.name} ${root.path}" on the server`,
    );
  files.warn(`${root.path} stays the path ${bound} of the server, and gets no files from this client`);
  return { kind: 'host', path: bound + below };
}

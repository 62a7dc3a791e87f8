import type { Stats } from 'node:fs';
import { lstat, readdir, readlink, stat } from 'node:fs/promises';
import { posix } from 'node:path';
import { isMissing, type SftpClient } from '@incus/client/sftp-client.js';
import { isDirectory } from '@incus/client/sftp-packets.js';
import type { Cli } from '../../cli/cli.js';
import { byBytes } from '../../output/go-text.js';
import { onFiles } from '../../output/system-error.js';
import { copyName, type CpRules } from './cp-rules.js';
import { localMode, localPath, namesFolder } from './local-files.js';
import { send } from './push-file.js';
import { isDirectoryName, makeDirectory, makeParents, makeSymlink, normalized, type Ownership } from './remote-files.js';

export interface CpPush {
  readonly cli: Cli;
  readonly sftp: SftpClient;
  readonly rules: CpRules;
  /** From the flags, for all files. */
  readonly owner: Ownership;
  /** From the flags, for the sources themselves. */
  readonly mode: number | undefined;
  readonly createDirs: boolean;
}

interface Entry {
  readonly path: string;
  readonly target: string;
  readonly stats: Stats;
  /** The directories above it; none for a source itself. */
  readonly above: readonly Stats[];
}

export async function pushLikeCp(push: CpPush, sources: readonly string[], given: string): Promise<void> {
  const { sftp, rules } = push;
  const directory = normalized(given);
  const present = await sftp.stat(directory).catch((error: unknown) => (isMissing(error) ? undefined : Promise.reject(error)));
  const isSeveral = sources.length > 1;
  if (present !== undefined && !isDirectory(present) && (isSeveral || isDirectoryName(given)))
    throw new Error(`${directory} is not a directory`);
  if (present === undefined && isSeveral && !push.createDirs) throw new Error('Missing target directory');
  for (const source of sources) {
    const path = localPath(source);
    const stats = await onFiles(() => (rules.followsArguments || namesFolder(source) ? stat(path) : lstat(path)));
    if (stats.isDirectory() && !rules.recursive) throw new Error('--recursive/-r is required when pushing directories');
    const goesInto = present === undefined ? isSeveral || (isDirectoryName(given) && !stats.isDirectory()) : isDirectory(present);
    const target = goesInto ? posix.join(directory, source.endsWith('/.') ? '' : copyName(path)) : directory;
    if (push.createDirs) await makeParents(sftp, posix.dirname(target), { ...push.owner, mode: 0o755 });
    await copy(push, { path, target, stats, above: [] });
  }
}

async function copy(push: CpPush, entry: Entry): Promise<void> {
  const { sftp, rules, owner } = push;
  const { path, target, stats } = entry;
  if (stats.isSymbolicLink()) return makeSymlink(sftp, target, await onFiles(() => readlink(path)));
  const isSource = entry.above.length === 0;
  const mode = (isSource ? push.mode : undefined) ?? localMode(stats) & (rules.archive ? 0o7777 : 0o777);
  const ownership = { ...owner, mode, local: rules.archive ? stats : undefined };
  if (stats.isDirectory()) await copyDirectory(push, entry, ownership);
  else if (stats.isFile() || isSource) await send(push.cli, sftp, { name: path, handle: undefined, stats }, target, ownership);
  else throw new Error(`'${path}' isn't a supported file type`);
  const seconds = (ms: number): number => Math.max(0, Math.floor(ms / 1000));
  if (rules.archive) await sftp.setStat(target, { accessed: seconds(stats.atimeMs), modified: seconds(stats.mtimeMs) });
}

async function copyDirectory(push: CpPush, { path, target, stats, above }: Entry, ownership: Ownership): Promise<void> {
  if (push.rules.followsAll && above.some(({ dev, ino }) => dev === stats.dev && ino === stats.ino))
    throw new Error(`Cannot follow ${path}: it leads to a directory that contains it`);
  await makeDirectory(push.sftp, target, ownership);
  for (const name of (await onFiles(() => readdir(path))).sort(byBytes)) {
    const inner = posix.join(path, name);
    const found = await onFiles(() => (push.rules.followsAll ? stat(inner) : lstat(inner)));
    await copy(push, { path: inner, target: posix.join(target, name), stats: found, above: [...above, stats] });
  }
}

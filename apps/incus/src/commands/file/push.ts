import { fstatSync } from 'node:fs';
import { lstat, open, readdir, readlink } from 'node:fs/promises';
import { posix } from 'node:path';
import type { Stats } from 'node:fs';
import type { SftpClient } from '@incus/client/sftp-client.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, intFlag, textFlag } from '../../cli/flags.js';
import { byBytes } from '../../output/go-text.js';
import { onFiles, systemErrorText } from '../../output/system-error.js';
import { pushLikeCp } from './cp-push.js';
import { CP_FLAGS, CP_HELP, type CpFlags, cpRules } from './cp-rules.js';
import { localMode, localPath } from './local-files.js';
import { send, type Source, STDIN } from './push-file.js';
import type { FilePlace } from './remote-files.js';
import {
  instancePlace,
  isDirectoryName,
  makeDirectory,
  makeParents,
  makeSymlink,
  normalized,
  parseMode,
  RemoteFiles,
} from './remote-files.js';

export const PUSH_FLAGS = {
  recursive: boolFlag('Recursively transfer files', 'r'),
  'create-dirs': boolFlag('Create any directories necessary', 'p'),
  uid: intFlag("Set the file's uid on push", { initial: -1 }),
  gid: intFlag("Set the file's gid on push", { initial: -1 }),
  mode: textFlag("Set the file's perms on push"),
  ...CP_FLAGS,
};

export const push = command({
  name: 'push',
  usage: '<source path>... [<remote>:]<instance>/<path>',
  short: 'Push files into instances',
  long: `Push files into instances\n\n${CP_HELP}`,
  example: `incus file push /etc/hosts foo/etc/hosts
    Push /etc/hosts into the instance "foo".`,
  arity: [2, -1],
  flags: PUSH_FLAGS,
  run: ({ cli, args, flags }) => {
    const target = instancePlace(cli, args.at(-1)!, () => `Invalid target ${args.at(-1)!}`);
    return pushFiles(cli, args.slice(0, -1), target, { ...flags, keepOwnership: false });
  },
});

export interface PushOptions extends CpFlags {
  readonly recursive: boolean;
  readonly 'create-dirs': boolean;
  /** -1: that of the source. */
  readonly uid: number;
  readonly gid: number;
  /** Empty: that of the source. */
  readonly mode: string;
  /** A file that is there keeps its owner and mode. */
  readonly keepOwnership: boolean;
}

/** The server checks where these will land. Their paths must fit into a URL. */
const CHECKED_SOURCES_MAX = 20;

export async function pushFiles(cli: Cli, given: readonly string[], target: FilePlace, options: PushOptions): Promise<void> {
  const path = normalized(target.path);
  const rules = cpRules(options);
  const files = new RemoteFiles(cli);
  try {
    const entries = given.slice(0, CHECKED_SOURCES_MAX).map((source) => posix.join(path, posix.basename(source)));
    const sftp = await files.connect(target, ...entries);
    const sources = given.map((source) => localPath(source));
    const mode = parseMode(options.mode);
    if (rules !== undefined && !given.includes('-')) {
      const [uid, gid] = [options.uid, options.gid].map((id) => (id < 0 ? undefined : id));
      return await pushLikeCp({ cli, sftp, rules, owner: { uid, gid }, mode, createDirs: options['create-dirs'] }, given, target.path);
    }
    if (options.recursive) return await pushTrees(cli, sftp, sources, path, options);
    const intoDirectory = isDirectoryName(target.path);
    if (sources.length > 1 && !intoDirectory) throw new Error('Missing target directory');
    await pushEach(cli, sftp, sources, (source) => (intoDirectory ? posix.join(path, posix.basename(source)) : path), options);
  } finally {
    await files.close();
  }
}

/** All are opened before anything is sent, so that a misspelt name is noticed first. */
async function openSources(names: readonly string[]): Promise<Source[]> {
  const sources: Source[] = [];
  try {
    for (const name of names) sources.push(await openSource(name === '-' ? STDIN : name));
    return sources;
  } catch (error) {
    await closeSources(sources);
    throw error;
  }
}

async function openSource(name: string): Promise<Source> {
  // Standard input cannot be opened by name on Windows, or if it is a socket.
  if (name === STDIN) return { name, handle: undefined, stats: fstatSync(0) };
  const handle = await onFiles(() => open(name, 'r'));
  return { name, handle, stats: await handle.stat() };
}

async function closeSources(sources: readonly Source[]): Promise<void> {
  for (const { handle } of sources) await handle?.close();
}

async function pushEach(
  cli: Cli,
  sftp: SftpClient,
  names: readonly string[],
  targetOf: (source: string) => string,
  options: PushOptions,
): Promise<void> {
  const sources = await openSources(names);
  const [uid, gid] = [options.uid, options.gid].map((id) => (id < 0 ? undefined : id));
  try {
    for (const source of sources) {
      const target = targetOf(source.name);
      const owner = { uid, gid, local: source.stats };
      if (options['create-dirs']) await makeParents(sftp, posix.dirname(target), owner);
      const mode = parseMode(options.mode) ?? localMode(source.stats);
      await send(cli, sftp, source, target, options.keepOwnership ? {} : { ...owner, mode });
    }
  } finally {
    await closeSources(sources);
  }
}

async function pushTrees(cli: Cli, sftp: SftpClient, sources: readonly string[], target: string, options: PushOptions): Promise<void> {
  if (options.uid !== -1 || options.gid !== -1 || options.mode !== '') throw new Error("Can't supply uid/gid/mode in recursive mode");
  if (options['create-dirs']) {
    const [first] = await openSources(sources.slice(0, 1));
    await first!.handle?.close();
    await makeParents(sftp, target, { local: first!.stats, mode: localMode(first!.stats) });
  }
  for (const source of sources) {
    const base = source === '..' ? '.' : source.slice(0, source.lastIndexOf('/') + 1);
    await pushTree(cli, sftp, source, (path) => posix.join(target, path.slice(base.length)));
  }
}

async function pushTree(cli: Cli, sftp: SftpClient, path: string, targetOf: (path: string) => string): Promise<void> {
  let stats: Stats;
  try {
    stats = await lstat(path);
  } catch (error) {
    throw new Error(`Failed to walk path for ${path}: ${systemErrorText(error) ?? String(error)}`, { cause: error });
  }
  const target = targetOf(path);
  const owner = { local: stats, mode: localMode(stats) };
  if (stats.isSymbolicLink()) return makeSymlink(sftp, target, await onFiles(() => readlink(path)));
  if (stats.isFile()) return send(cli, sftp, { name: path, handle: undefined, stats }, target, owner);
  if (!stats.isDirectory()) throw new Error(`'${path}' isn't a supported file type`);
  await makeDirectory(sftp, target, owner);
  for (const name of (await onFiles(() => readdir(path))).sort(byBytes)) await pushTree(cli, sftp, posix.join(path, name), targetOf);
}

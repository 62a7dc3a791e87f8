import { parseFileMode } from '@incus/api/values/file-mode.js';
import type { SftpClient } from '@incus/client/sftp-client.js';
import { isMissing, SftpClient as Sftp, SftpError } from '@incus/client/sftp-client.js';
import type { FileAttributes } from '@incus/client/sftp-packets.js';
import { isDirectory, isSymlink } from '@incus/client/sftp-packets.js';
import { path } from '@incus/client/incus-client.js';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Readable } from 'node:stream';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { quoted } from '../../output/go-text.js';
import { printErrorLine } from '../../output/stdio.js';

/** Owner and permissions a file shall get; what is undefined stays as it is. */
export interface Ownership {
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
  /** Permission bits. */
  readonly mode?: number | undefined;
  /** The owner of the local file. It stands in for IDs that are not given, if the instance has its IDs. */
  readonly local?: { readonly uid: number; readonly gid: number } | undefined;
}

/** A path inside something that has files: an instance, or a custom volume. */
export interface FilePlace {
  readonly remote: string;
  /** Of what has the files, in the API. */
  readonly url: string;
  /** Without it the server has no such files. */
  readonly extension?: string;
  /** Absolute, and as it was given otherwise. */
  readonly path: string;
}

/** The SFTP connection of a command that works through its places one by one. */
export class RemoteFiles {
  private open: SftpClient | undefined;

  constructor(private readonly cli: Cli) {}

  /** Closes the former connection. The server checks the path of each new one. @param others Further paths for that check. */
  async connect({ remote, url, extension, path: inside }: FilePlace, ...others: readonly string[]): Promise<SftpClient> {
    await this.close();
    const client = await this.cli.server(remote);
    if (extension !== undefined) await client.requireExtension(extension);
    this.open = await Sftp.at(client, url, [inside, ...others]);
    return this.open;
  }

  async close(): Promise<void> {
    this.open?.close();
    this.open = undefined;
  }
}

/** Reads `[<remote>:]<instance>/<path>`. */
export function instancePlace(cli: Cli, argument: string, complaint: (text: string) => string): FilePlace {
  const { remote, name } = cli.config.parseRemote(argument);
  const [instance, inside] = splitPlace(name, complaint);
  return { remote, url: path`/1.0/instances/${instance}`, path: inside };
}

/** `<name>/<path>`, of which the path becomes absolute. */
export function splitPlace(text: string, complaint: (text: string) => string): readonly [name: string, path: string] {
  const at = text.indexOf('/');
  if (at < 0) throw new CodedError('instance-path', complaint(text));
  return [text.slice(0, at), `/${text.slice(at + 1).replace(/^\/+/, '')}`];
}

export const normalized = (given: string): string => posix.normalize(given).replace(/(.)\/$/, '$1');

/** Whether what is sent there goes into a directory of that name. */
export const isDirectoryName = (given: string): boolean => given.endsWith('/') || normalized(given) === '/';

/** @returns undefined when none is given. */
export function parseMode(given: string): number | undefined {
  if (given === '') return undefined;
  const mode = parseFileMode(given);
  if (mode === undefined) throw new Error(`Invalid mode ${quoted(given)}: use octal digits, such as 0644`);
  return mode;
}

/** Everything that chmod sets, the sticky bit and those that change the user included. */
export const modeBits = (mode: number): number => mode & 0o7777;

/** Every container has the IDs below this one. */
const COMMON_IDS = 65_536;
const SET_ID_BITS = 0o6000;
const reported = new Set<string>();

/** @returns False if an ID is outside the instance's ID map. */
async function changeOwner(sftp: SftpClient, path: string, uid: number, gid: number): Promise<boolean> {
  try {
    await sftp.setStat(path, { uid, gid });
    return true;
  } catch (error) {
    if (error instanceof SftpError && error.isUnmappedOwner) return false;
    throw error;
  }
}

/** Changes go by path, not by handle, so that they apply to what a link points to, as writes do. */
export async function applyOwnership(sftp: SftpClient, path: string, { uid, gid, mode, local }: Ownership): Promise<void> {
  const current = await sftp.stat(path);
  const [ownUid, ownGid] = [uid ?? current.uid ?? 0, gid ?? current.gid ?? 0];
  const [wantedUid, wantedGid] = [uid ?? local?.uid ?? ownUid, gid ?? local?.gid ?? ownGid];
  const isOwned = (uid ?? gid ?? local) === undefined || (await changeOwner(sftp, path, wantedUid, wantedGid));
  if (!isOwned) {
    const isPartlyOwned = (await changeOwner(sftp, path, wantedUid, ownGid)) || (await changeOwner(sftp, path, ownUid, wantedGid));
    if (!isPartlyOwned && !(await changeOwner(sftp, path, ownUid, ownGid)))
      throw new Error(`Cannot give ${path} to ${ownUid}:${ownGid}: that owner is outside the ID map of the instance`);
    const warning = `Warning: the owner ${wantedUid}:${wantedGid} is outside the ID map of the instance, and is not kept. Use --uid and --gid`;
    if (!reported.has(warning)) printErrorLine(warning);
    reported.add(warning);
  }
  // A program must not become set-user-ID for a different owner, such as root.
  if (mode !== undefined) await sftp.setStat(path, { mode: isOwned ? mode : mode & ~SET_ID_BITS });
}

export async function writeFile(
  sftp: SftpClient,
  path: string,
  content: Readable | AsyncIterable<Buffer> | Parameters<SftpClient['upload']>[1],
  owner: Ownership,
): Promise<void> {
  if (Math.max(owner.uid ?? 0, owner.gid ?? 0) >= COMMON_IDS) await tryOwner(sftp, path, owner);
  await (typeof content === 'function' ? sftp.upload(path, content) : pipeline(content, sftp.createWriteStream(path)));
  await applyOwnership(sftp, path, owner);
}

/** Finds out whether the instance has the owner, before the file loses its content. */
async function tryOwner(sftp: SftpClient, path: string, { uid, gid }: Ownership): Promise<void> {
  const isNew = (await lstatIfPresent(sftp, path)) === undefined;
  if (isNew) await pipeline([], sftp.createWriteStream(path));
  try {
    await applyOwnership(sftp, path, { uid, gid });
  } catch (error) {
    if (isNew) await sftp.remove(path);
    throw error;
  }
}

export async function lstatIfPresent(sftp: SftpClient, path: string): Promise<FileAttributes | undefined> {
  try {
    return await sftp.lstat(path);
  } catch (error) {
    if (error instanceof SftpError) return undefined; // whoever needs it learns more when using it
    throw error;
  }
}

export async function makeDirectory(sftp: SftpClient, path: string, owner: Ownership): Promise<void> {
  await makePlainDirectories(sftp, path);
  await applyOwnership(sftp, path, owner);
}

async function makePlainDirectories(sftp: SftpClient, path: string): Promise<void> {
  try {
    if (isDirectory(await sftp.stat(path))) return;
    throw new Error(`mkdir ${path}: not a directory`);
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
  const parent = posix.dirname(path);
  if (parent !== path) await makePlainDirectories(sftp, parent);
  await sftp.mkdir(path);
}

/** Replaces a link, but nothing else. */
export async function makeSymlink(sftp: SftpClient, path: string, target: string): Promise<void> {
  const present = await lstatIfPresent(sftp, path);
  if (present !== undefined && isSymlink(present)) await sftp.remove(path);
  await sftp.symlink(target, path);
}

/** `mkdir -p`. Only directories that are made get the owner; those that exist stay as they are. */
export async function makeParents(sftp: SftpClient, path: string, owner: Ownership): Promise<void> {
  const parts = path.split('/').filter((part) => part !== '');
  let existing = parts.length;
  for (; existing > 0; existing--) {
    const current = parts.slice(0, existing).join('/');
    const found = await lstatIfPresent(sftp, `/${current}`);
    if (found === undefined) continue;
    if (!isDirectory(found)) throw new Error(`${current} is not a directory`);
    break;
  }
  for (let count = existing + 1; count <= parts.length; count++) {
    await makeDirectory(sftp, `/${parts.slice(0, count).join('/')}`, owner);
  }
}

/** A file, a link, or an empty directory. */
export async function removeOne(sftp: SftpClient, path: string): Promise<void> {
  try {
    await sftp.remove(path);
  } catch (fileError) {
    try {
      await sftp.rmdir(path);
    } catch (directoryError) {
      throw isDirectory(await sftp.stat(path)) ? directoryError : fileError;
    }
  }
}

/** With everything below. Links are removed, not followed. */
export async function removeAll(sftp: SftpClient, path: string): Promise<void> {
  if (isDirectory(await sftp.lstat(path))) {
    for (const { name } of await sftp.readDir(path)) await removeAll(sftp, `${path}/${name}`);
    await sftp.rmdir(path);
    return;
  }
  await sftp.remove(path);
}

/** A place, and the argument that names it. */
export interface NamedPlace {
  readonly text: string;
  readonly place: FilePlace;
}

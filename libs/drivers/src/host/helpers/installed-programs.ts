/** Compares the programs and libraries that helpers run with those that are installed. */
import { hash } from 'node:crypto';
import { ifPresent } from '../files/if-present.js';
import { readlinkSync } from '../lanes/blocking.js';
import { readFile, stat } from '../lanes/files.js';

/** The code of a library in `/proc/PID/maps`. */
const LIBRARY = /^\S+ r-xp \S+ \S+ \S+ +(\/\S+\.so[.\d]*)( \(deleted\))?$/gm;

/** By path, the version at the last look. */
const installed = new Map<string, string>();
/** By version. After an upgrade, all helpers ask at once. */
const digests = new Map<string, Promise<string>>();

/** Empty if the file is missing. */
async function versionOf(path: string): Promise<string> {
  const file = await ifPresent(stat(path));
  return file === undefined ? '' : `${file.dev} ${file.ino} ${file.mtimeMs}`;
}

function digestOf(path: string, version: string): Promise<string> {
  const known = digests.get(version);
  if (known !== undefined) return known;
  const digest = readFile(path).then((content) => hash('sha256', content));
  digests.set(version, digest);
  digest.catch(() => digests.delete(version));
  return digest;
}

/** Also has {@link haveProgramsChanged} watch the file. */
async function installedVersionOf(path: string): Promise<string> {
  const version = await versionOf(path);
  if (!installed.has(path)) installed.set(path, version);
  return version;
}

/** An upgrade deletes the file of a library, and may give the new one a different name. */
async function hasDeletedLibrary(pid: number): Promise<boolean> {
  const libraries = [...(await readFile(`/proc/${pid}/maps`, 'utf8')).matchAll(LIBRARY)];
  for (const [, path = ''] of libraries) if (!installed.has(path)) await installedVersionOf(path);
  return libraries.some(([, , deleted]) => deleted !== undefined);
}

/** A package that brings the same program again changes nothing. @param program Default: the path from which it was started. */
export async function runsOutdatedProgram(pid: number, program?: string): Promise<boolean> {
  const running = `/proc/${pid}/exe`;
  const path = program ?? readlinkSync(running).replace(/ \(deleted\)$/, '');
  const [former, present, hasOldLibrary] = await Promise.all([versionOf(running), installedVersionOf(path), hasDeletedLibrary(pid)]);
  if (present === '') return false;
  return hasOldLibrary || (present !== former && (await digestOf(running, former)) !== (await digestOf(path, present)));
}

/** Since the last call. It looks at each program once, however many helpers run it. */
export async function haveProgramsChanged(): Promise<boolean> {
  const before = [...installed.values()].join();
  for (const path of installed.keys()) installed.set(path, await versionOf(path));
  return [...installed.values()].join() !== before;
}

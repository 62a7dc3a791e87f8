/** Files that dnsmasq reads after it has dropped its privileges. */
import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from '../../host/lanes/blocking.js';

export function readText(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw error;
  }
}

/** Whether dnsmasq's user may read a file. One that was created under a strict umask is unreadable. */
const isForAll = (path: string): boolean => (statSync(path).mode & 0o004) !== 0;

/** Replaces a file atomically, readable by dnsmasq's user. dnsmasq skips the temporary file, whose name begins with a dot. */
export function replaceFile(path: string, text: string): void {
  const slash = path.lastIndexOf('/');
  const temporary = `${path.slice(0, slash)}/.${path.slice(slash + 1)}.new`;
  writeFileSync(temporary, text, { mode: 0o644 });
  renameSync(temporary, path);
}

/** @returns Whether the file had a different content. */
export function replaceChanged(path: string, text: string): boolean {
  if (readText(path) === text) return false;
  replaceFile(path, text);
  return true;
}

export function makeDirectory(path: string): void {
  mkdirSync(path, { recursive: true });
  if (!isForAll(path)) chmodSync(path, 0o755);
}

/** Leaves exactly these files in a directory. @returns Whether anything has changed. */
export function replaceDirectory(directory: string, files: ReadonlyMap<string, string>): boolean {
  makeDirectory(directory);
  const stale = readdirSync(directory).filter((name) => !files.has(name));
  for (const name of stale) rmSync(`${directory}/${name}`, { force: true });
  const changed = [...files].filter(([name, text]) => readText(`${directory}/${name}`) !== text || !isForAll(`${directory}/${name}`));
  for (const [name, text] of changed) replaceFile(`${directory}/${name}`, text);
  return stale.length + changed.length > 0;
}

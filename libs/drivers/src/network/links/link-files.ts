import { access, readFile } from '../../host/lanes/files.js';

/** An interface that is being removed answers with EINVAL or ENODEV. ENOTDIR is for files such as `bonding_masters`. */
const MISSING: ReadonlySet<string> = new Set(['ENOENT', 'ENOTDIR', 'ENODEV', 'EINVAL']);

/** Tolerates a missing file or interface, and no other error. */
export const unlessMissing = <T>(read: Promise<T>): Promise<T | undefined> =>
  read.catch((error: NodeJS.ErrnoException) => {
    if (!MISSING.has(error.code ?? '')) throw error;
    return undefined;
  });

export const exists = async (path: string): Promise<boolean> => (await unlessMissing(access(path).then(() => true))) === true;

/** An attribute of an interface in sysfs. Undefined if the host has no such interface or attribute. */
export const linkAttribute = async (name: string, file: string): Promise<string | undefined> =>
  (await unlessMissing(readFile(`/sys/class/net/${name}/${file}`, 'utf8')))?.trim();

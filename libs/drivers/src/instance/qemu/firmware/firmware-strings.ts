import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';

/** Keys of an instance whose values its guest finds in the firmware's tables, and how they are called there. */
const PREFIXES: readonly (readonly [key: string, name: string])[] = [
  ['smbios11.', ''],
  ['systemd.credential.', 'io.systemd.credential:'],
  ['systemd.credential-binary.', 'io.systemd.credential.binary:'],
];

/** Text of each table entry. @throws Fault `invalid` */
export function stringsOf(config: Readonly<Record<string, string>>): string[] {
  return Object.entries(config).flatMap(([key, value]) => {
    const [prefix, name] = PREFIXES.find(([start]) => key.startsWith(start)) ?? [];
    if (prefix === undefined) return [];
    const isBinary = prefix === 'systemd.credential-binary.';
    if (isBinary && !/^[A-Za-z0-9+/]*=*$/.test(value)) throw invalid(`Invalid value of ${key}: it is not base64`);
    return [`${name ?? ''}${key.slice(prefix.length)}=${value}`];
  });
}

/** In files: on a command line everybody on the host could read them. @returns Their paths. */
export async function firmwareStrings(config: Readonly<Record<string, string>>, runFolder: string): Promise<string[]> {
  const folder = join(runFolder, 'smbios11');
  await rm(folder, { recursive: true, force: true });
  const strings = stringsOf(config);
  if (strings.length === 0) return [];
  await mkdir(folder, { mode: 0o700 });
  const paths = strings.map((_text, index) => join(folder, String(index)));
  for (const [index, path] of paths.entries()) await writeFile(path, strings[index] ?? '', { mode: 0o400 });
  return paths;
}

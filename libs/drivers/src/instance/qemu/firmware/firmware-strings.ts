import { join } from 'node:path';
import { instanceCredentials } from '@incus/api/instances/systemd-credentials.js';
import { mkdir, rm, writeFile } from '../../../host/lanes/files.js';

const OEM = 'smbios11.';

/** The SMBIOS type 11 strings that the guest finds: the user's own, and systemd credentials. @throws Fault `invalid` */
export function stringsOf(config: Readonly<Record<string, string>>): string[] {
  const own = Object.entries(config).flatMap(([key, value]) => (key.startsWith(OEM) ? [`${key.slice(OEM.length)}=${value}`] : []));
  // systemd wants exact padding.
  const credentials = instanceCredentials(config).map(({ name, value, encoding }) =>
    encoding === 'base64'
      ? `io.systemd.credential.binary:${name}=${Buffer.from(value, encoding).toString(encoding)}`
      : `io.systemd.credential:${name}=${value}`,
  );
  return [...own, ...credentials];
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

/** The probe image and its stack, which Docker and our daemon both run. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HandMadeEntry } from '../fixtures/images/hand-made-tar.js';
import { ROOT } from '../harness/root.js';

/** What the probe has printed, by the names of its lines. */
export type Answers = Readonly<Record<string, string>>;

export interface Recording {
  readonly versions: readonly string[];
  /** {@link PROBE_DIGEST} at that time. */
  readonly probe: string;
  readonly services: Readonly<Record<string, Answers>>;
}

const DIRECTORY = join(ROOT, 'test/docker');
const APPLETS = 'sh cat cut grep hostname ls readlink sed sleep sort stat su tr';

export const RECORDING_PATH = join(DIRECTORY, 'recorded.json');

const OWN_ENTRIES: readonly HandMadeEntry[] = [
  ...['bin', 'etc', 'root', 'm'].map((name) => ({ name, type: '5', mode: 0o755 })),
  ...APPLETS.split(' ').map((name) => ({ name: `bin/${name}`, type: '2', link: '/busybox' })),
  ...['seeded', 'uncopied', 'private'].flatMap((name) => [
    { name: `m/${name}`, type: '5', mode: 0o750, uid: 1000, gid: 1000 },
    { name: `m/${name}/of-the-image` },
  ]),
  { name: 'tmp', type: '5', mode: 0o1777 },
  { name: 'etc/passwd', data: 'root:x:0:0::/root:/bin/sh\nweb:x:1000:1000::/tmp:/bin/sh\n' },
  { name: 'etc/group', data: 'root:x:0:\nweb:x:1000:\nlogs:x:1001:web\n' },
  { name: 'probe', mode: 0o755, data: readFileSync(join(DIRECTORY, 'probe.sh'), 'utf8') },
];

export const PROBE_LAYER = [{ name: 'busybox', mode: 0o755, data: readFileSync('/bin/busybox') }, ...OWN_ENTRIES];

/** By their paths in the directory of the stack. */
export const stackFiles = (image: string): Record<string, string> => ({
  '.env': `IMAGE=${image}\n`,
  'compose.yaml': readFileSync(join(DIRECTORY, 'compose.yaml'), 'utf8'),
  'bound/of-the-host': '',
  rules: 'given',
});

export const PROBE_DIGEST = createHash('sha256')
  .update(JSON.stringify([OWN_ENTRIES, stackFiles('')]))
  .digest('hex');

export const answersIn = (output: string): Answers =>
  Object.fromEntries([...output.matchAll(/^([^:\r\n]+): ?(.*)$/gm)].map(([, name = '', value = '']) => [name, value]));

/** What a program that handles data from outside may do, and the options of `incus-sidecar sandbox` that enforce it (decision 70). */
import { basename, dirname, resolve } from 'node:path';
import { isWithin } from '@incus/base/paths.js';
import { isPresent } from '../lanes/files.js';
import { isLaneFault } from '../lanes/lane.js';

/** Debian and systemd give these IDs to nobody, and a container with 65,536 IDs has them. So no such program can signal a different kind. */
export const USERS = {
  root: 0,
  reader: 65_520,
  skopeo: 65_521,
  lego: 65_522,
  s3: 65_523,
  ingress: 65_524,
  egress: 65_525,
  proxied: 65_526,
} as const;
/** User and group without any rights, on every Linux. */
export const NOBODY = 65_534;

const CAPABILITIES = {
  chown: 0,
  dac_override: 1,
  dac_read_search: 2,
  fowner: 3,
  fsetid: 4,
  sys_admin: 21,
  mknod: 27,
  setfcap: 31,
} as const;
export type Capability = keyof typeof CAPABILITIES;

/** For files of any owner. `sys_admin` is for `trusted.*` and `security.*` attributes; the system call filter denies its other uses. */
export const READS_TREES: readonly Capability[] = ['dac_read_search', 'sys_admin'];
export const WRITES_TREES: readonly Capability[] = ['chown', 'dac_override', 'fowner', 'fsetid', 'mknod', 'setfcap', 'sys_admin'];

/** Without further fields a program has its streams, the host's programs and libraries, and an empty /tmp. Missing paths are left out. */
export interface Confinement {
  /** Only `root` can create symbolic links and pipes. */
  readonly user: keyof typeof USERS;
  /** For `root`. Default: none. */
  readonly capabilities?: readonly Capability[];
  /** TCP and UDP, also to the loopback, with the host's resolver and CAs. */
  readonly network?: boolean;
  readonly unixSockets?: boolean;
  /** It may signal the other processes of its user. */
  readonly signals?: boolean;
  /** A single file that only root can read is copied for the user. */
  readonly reads?: readonly string[];
  readonly writes?: readonly string[];
  /** As `writes`, and everything there gets the user as its owner. */
  readonly owns?: readonly string[];
  /** As `writes`, and no symbolic link there is followed. */
  readonly trees?: readonly string[];
  /** For settings of the administrator that can name any file: all files of the host, except those of the daemon, /run and devices. */
  readonly host?: 'read' | 'write' | undefined;
}

const inEtc = (...names: readonly string[]): string[] => names.map((name) => `/etc/${name}`);

const SYSTEM = [
  ...['/usr', '/bin', '/sbin', '/lib', '/lib64', '/nix/store', '/proc/self', '/dev/null', '/dev/zero', '/dev/urandom'],
  ...inEtc('ld.so.cache', 'alternatives', 'passwd', 'group', 'nsswitch.conf', 'localtime'),
];
const NETWORK = [
  ...inEtc('resolv.conf', 'hosts', 'host.conf', 'gai.conf', 'services'),
  ...inEtc('ssl/certs', 'ssl/cert.pem', 'ca-certificates', 'pki/tls/certs', 'pki/ca-trust'),
];
const HIDDEN = ['/proc', '/sys', '/dev', '/run'];

/** A program in PREFIX/bin, such as one from conda, loads its libraries from PREFIX/lib. */
function librariesOf(program: string, ownFolders: readonly string[]): string[] {
  const libraries = resolve(program, '../../lib');
  const isShown = SYSTEM.some((path) => isWithin(libraries, path));
  const hasOwnFiles = ownFolders.some((path) => isWithin(path, libraries));
  return basename(dirname(program)) !== 'bin' || isShown || hasOwnFiles ? [] : [libraries];
}

/** @param ownFolders Those of the daemon. */
export function sandboxOptions(confinement: Confinement, program: string, ownFolders: readonly string[]): string[] {
  const { user, capabilities = [], network = false, unixSockets = false, reads = [], host } = confinement;
  const each = (option: string, paths: readonly string[] = []): string[] => [...new Set(paths.map((path) => `${option}=${resolve(path)}`))];
  const mask = [...new Set(capabilities)].reduce((bits, name) => bits + 2 ** CAPABILITIES[name], 0);
  const system = [...SYSTEM, ...(network ? NETWORK : []), ...(host === undefined ? [] : ['/etc', '/boot'])];
  return [
    ...[`user=${USERS[user]}:${user === 'root' ? 0 : NOBODY}`, `capabilities=${mask}`],
    ...(network ? ['network'] : []),
    ...(unixSockets ? ['unix-sockets'] : []),
    ...(confinement.signals === true ? ['signals'] : []),
    ...(host === undefined ? [] : [`host=${host}`, ...each('hide', [...HIDDEN, ...ownFolders])]),
    ...each('read', [...system, program, ...librariesOf(program, ownFolders), ...reads]),
    ...[...each('write', confinement.writes), ...each('own', confinement.owns), ...each('tree', confinement.trees)],
  ];
}

/** The files that the values of variables name, also in lists. A secret that only looks like a path must not become an argument. */
export async function pathsIn(values: readonly (string | undefined)[]): Promise<string[]> {
  const paths = values.flatMap((value = '') => (/^\/[^/]/.test(value) ? value.split(/[:,](?=\/[^/])/) : []));
  // Any other error would show the secret.
  const isFile = (path: string): Promise<boolean> => isPresent(path).catch((error: unknown) => isLaneFault(error) && Promise.reject(error));
  const found = await Promise.all(paths.map(isFile));
  return paths.filter((_, index) => found[index]);
}

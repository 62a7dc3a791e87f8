/** The mounts that a container has from the host. A saved state has only their names, and a restore mounts them anew. */
import { parseRawLxc } from '../lxc-config.js';

export const CONSOLE = '/dev/console';
/** LXC binds them into an unprivileged container. */
const NODES = ['null', 'zero', 'full', 'random', 'urandom', 'tty'].map((name) => `/dev/${name}`);

const unescaped = (word: string): string =>
  word.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8)));

/** @param config The `lxc.conf` of a start. @returns The path on the host, by mount point. */
export function sourcesIn(config: string): Map<string, string> {
  const sources = new Map(NODES.map((node) => [node, node]));
  for (const [key, value] of parseRawLxc(config)) {
    const [source = '', target = '', , options = ''] = value.split(/\s+/);
    if (key === 'lxc.mount.entry' && /(^|,)r?bind(,|$)/.test(options)) sources.set(`/${unescaped(target)}`, unescaped(source));
  }
  return sources;
}

/** @param mountinfo As in `/proc/PID/mountinfo`. */
export const mountPointsIn = (mountinfo: string): string[] =>
  mountinfo.split('\n').flatMap((line) => (line === '' ? [] : unescaped(line.split(' ')[4] ?? '')));

import { join } from 'node:path';
import type { MountSpec } from './mount.js';
import type { DeviceNode } from './made-source.js';

/** Slashes become hyphens, hyphens two of them: a path as one name, as Incus writes it. */
const encode = (path: string): string => path.replaceAll('-', '--').replaceAll('/', '-');
const decode = (name: string): string => name.replace(/--?/g, (hyphens) => (hyphens === '-' ? '/' : '-'));

/**
 * The mount that puts a device file into an instance.
 * @param directory The instance's own, where the file is made.
 */
export function nodeMount(directory: string, device: string, target: string, node: DeviceNode): MountSpec {
  return {
    device,
    source: join(directory, `unix.${encode(device)}.${encode(target.replace(/^\/+/, ''))}`),
    target,
    readonly: false,
    recursive: false,
    isFile: true,
    idmapped: false,
    options: [],
    made: { kind: 'node', ...node },
  };
}

/** What a file in such a directory was made for; undefined when it is no device's. */
export function nodeMountOf(directory: string, name: string, node: DeviceNode): MountSpec | undefined {
  const [, device, target] = /^unix\.([^.]+)\.(.+)$/.exec(name) ?? [];
  return device === undefined || target === undefined ? undefined : nodeMount(directory, decode(device), `/${decode(target)}`, node);
}

/** Of device files for one path the first by name is shown; the others are made, and wait for their turn. */
export function withShadows(nodes: readonly MountSpec[]): MountSpec[] {
  const taken = new Set<string>();
  return [...nodes]
    .sort((a, b) => (a.source < b.source ? -1 : 1))
    .map((node) => {
      const target = node.target.replace(/^\/+/, '');
      if (taken.has(target)) return { ...node, shadowed: true };
      taken.add(target);
      return node;
    });
}

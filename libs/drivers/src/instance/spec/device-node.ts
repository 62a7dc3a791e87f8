import { join } from 'node:path';
import type { MountSpec } from './mount.js';
import type { DeviceNode } from './made-source.js';

/** Encodes a path as a file name, as Incus does: hyphens are doubled, and slashes become hyphens. */
const encode = (path: string): string => path.replaceAll('-', '--').replaceAll('/', '-');
const decode = (name: string): string => name.replace(/--?/g, (hyphens) => (hyphens === '-' ? '/' : '-'));

/**
 * The mount that puts a device node into a container.
 * @param directory The instance's directory in which the node is created.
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

/** The inverse of {@link nodeMount}, for a file in that directory; undefined if it is not a device node of the instance. */
export function nodeMountOf(directory: string, name: string, node: DeviceNode): MountSpec | undefined {
  const [, device, target] = /^unix\.([^.]+)\.(.+)$/.exec(name) ?? [];
  return device === undefined || target === undefined ? undefined : nodeMount(directory, decode(device), `/${decode(target)}`, node);
}

/** If several device nodes have the same target, only the first by name is mounted. The others are created, and replace it when it goes. */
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

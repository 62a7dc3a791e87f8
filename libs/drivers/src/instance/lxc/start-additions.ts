import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { HostFacts } from './lxc-host.js';
import type { LxcPaths } from './lxc-start.js';
import { withNvidiaHook } from './nvidia-runtime.js';
import { OwnLxcfs } from './own-lxcfs.js';

/** Calls `start` while the host has what LXC needs for the container's own lxcfs and the NVIDIA runtime. */
export function withStartAdditions(
  paths: LxcPaths,
  host: HostFacts,
  spec: ContainerSpec,
  start: (host: HostFacts) => Promise<void>,
): Promise<void> {
  const withLxcfs = (facts: HostFacts): Promise<void> =>
    spec.hasOwnLxcfs === true ? new OwnLxcfs(paths, spec.key).mountedFor((lxcfs) => start({ ...facts, lxcfs })) : start(facts);
  return isTrue(spec.config['nvidia.runtime'])
    ? withNvidiaHook(spec, join(paths.devicesDir, spec.key), (nvidiaHook) => withLxcfs({ ...host, nvidiaHook }))
    : withLxcfs(host);
}

import type { Socket } from 'node:net';
import { isRunning, type ProcessIdentity } from '../../host/kernel/detached.js';
import { peerProcess, pidNamespaceOf } from '../../host/kernel/pid-namespaces.js';
import type { Guest } from '../capabilities/guest-connections.js';
import { readFileSync } from '../../host/lanes/blocking.js';
import type { RunningContainer } from './running-container.js';

/** Pid namespace of a container's init process; empty when that has ended. */
export function namespaceOf(init: ProcessIdentity): string {
  try {
    const namespace = pidNamespaceOf(init.pid);
    return isRunning(init) ? namespace : '';
  } catch {
    // An exiting process loses its namespaces while it still counts as running. Without one, no guest is recognized.
    return '';
  }
}

/**
 * Identifies the container of a connection by the PID namespaces of its process, which a process cannot leave. Process names, command lines
 * and cgroups prove nothing.
 *
 * Containers that share a namespace through `raw.lxc` cannot be told apart, so none of them is returned.
 */
export function findGuest(connection: Socket, containers: Iterable<RunningContainer>): Guest | undefined {
  const peer = peerProcess(connection);
  if (peer === undefined || peer.pidNamespaces.length === 0) return undefined;
  const [container, another] = [...containers].filter(({ pidNamespace }) => peer.pidNamespaces.includes(pidNamespace));
  if (container === undefined || another !== undefined) return undefined;
  const { init } = container.record;
  // The namespace number of a stopped container may have been reused.
  if (!isRunning(init)) return undefined;
  return { instanceId: container.id, initPid: init.pid, isRoot: peer.uid === rootUid(init.pid) };
}

/** Uid on the host of a container's root; undefined when it has none. */
function rootUid(pid: number): number | undefined {
  for (const line of readFileSync(`/proc/${pid}/uid_map`, 'utf8').trim().split('\n')) {
    const [inside, outside] = line.trim().split(/\s+/).map(Number);
    if (inside === 0) return outside;
  }
  return undefined;
}

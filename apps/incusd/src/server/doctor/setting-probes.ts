import { ingressSettings } from '@incus/api/ingress/settings.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { failure, ok, type Outcome, probePrograms, type Probes } from '@incus/drivers/host/checks/host-check.js';
import { isPresent } from '@incus/drivers/host/files/if-present.js';
import { findNvidiaTools } from '@incus/drivers/instance/lxc/nvidia-runtime.js';
import { tpmAuthorityOf } from '@incus/drivers/instance/qemu/devices/tpm-certificates.js';

/** Checks that appear only where a setting needs them. @param instances Those of this member. */
export function containerSettingProbes(server: ConfigMap, instances: readonly InstanceRecord[]): Probes {
  const usesNvidia = instances.some(({ type, expandedConfig }) => type === 'container' && isTrue(expandedConfig['nvidia.runtime']));
  const ownLxcfs = (): Promise<Outcome> => probePrograms(['lxcfs'], 'With instances.lxcfs.per_instance, containers', failure);
  return {
    ...(usesNvidia ? { nvidia: probeNvidia } : {}),
    ...(isTrue(server['instances.lxcfs.per_instance']) ? { lxcfs: ownLxcfs } : {}),
  };
}

/** @param hasEgressLists Anywhere in the cluster, because an instance can move to this member. */
export function networkSettingProbes(server: ConfigMap, hasEgressLists: boolean): Probes {
  const hasRoutes = ingressSettings(server) !== undefined;
  if (!hasRoutes && !hasEgressLists) return {};
  return { haproxy: () => probePrograms(['haproxy'], hasRoutes ? 'Routes' : 'Egress lists', failure) };
}

export const vmSettingProbes = (server: ConfigMap): Probes =>
  tpmAuthorityOf(server) === undefined
    ? {}
    : { 'swtpm-tools': () => probePrograms(['swtpm_setup', 'swtpm_localca'], 'Certificates of new TPMs', failure) };

async function probeNvidia(): Promise<Outcome> {
  const tools = await findNvidiaTools();
  if ('lack' in tools) return failure(`Containers with nvidia.runtime need ${tools.lack}`, tools.advice);
  // The hook runs in a user namespace, where it can neither load modules nor create device nodes.
  if (await isPresent('/dev/nvidia-uvm')) return ok(tools.tool);
  return failure('/dev/nvidia-uvm is missing', 'Install the NVIDIA driver, and run "nvidia-modprobe -u -c 0" at each boot');
}

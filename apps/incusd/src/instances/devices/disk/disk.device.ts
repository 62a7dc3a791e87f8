import type { DeviceType } from '../device-type.js';
import { ContainerDisks } from './container-disks.js';
import { refuseBusyVolumes, requireHostPaths, requireUsableSizes } from './disk-checks.js';
import { DiskSources } from './disk-sources.js';
import { VmDisks } from './vm-disks.js';
import { InitialCopies } from './initial-copies.js';
import { refuseDaemonVolumes, requireAdoptable, snapshotAdopted } from './dependent-disks.js';
import { outdatedDisks } from './outdated-disks.js';

/** The root disk, custom volumes, tmpfs and paths of the host. */
export const DISK_DEVICE: DeviceType = {
  kinds: { container: ['disk'], 'virtual-machine': ['disk'] },
  unsupportedOptions: { container: { disk: ['size.state'] }, 'virtual-machine': {} },
  validate: (_view, request) => requireUsableSizes(request),
  admit(view, request) {
    requireHostPaths(view, request);
    requireAdoptable(view, request);
  },
  outdated: outdatedDisks,
  checkStart: refuseBusyVolumes,
  handler(member) {
    const { store, settings, volumes } = member;
    const sources = new DiskSources(store, settings.paths.devices);
    const [containers, vms] = [new ContainerDisks(volumes, sources), new VmDisks(volumes, sources)];
    const copies = new InitialCopies(volumes, settings.paths.sidecar);
    return {
      reserve: async (instance) => refuseDaemonVolumes(member, instance),
      attach: (instance, before) => snapshotAdopted(member, instance, before),
      prepareContainer: (spec, instance, running) => copies.fill(spec, instance, running),
      renderContainer: (spec, instance, applied) => containers.addTo(spec, instance, applied),
      renderVm: (spec, instance, applied) => vms.addTo(spec, instance, applied),
    };
  },
};

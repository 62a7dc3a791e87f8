import { isDeepStrictEqual } from 'node:util';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { forwardInTheWay } from '../../../networks/forwards/taken-addresses.js';
import { devicesOfType } from '../../core/device-selectors.js';
import type { DeviceType } from '../device-type.js';
import { devicesWithoutNat, withClientSources } from './client-sources.js';
import { ingressConflicts } from './ingress-conflicts.js';
import { proxySpecs } from './proxy-specs.js';

/** Forwards connections between the host and an instance, by a relay process or by NAT. */
export const PROXY_DEVICE: DeviceType = {
  kinds: { container: ['proxy'], 'virtual-machine': ['proxy'] },
  validate(view, { instance, devices, existing, isArriving }) {
    if (instance === undefined) return;
    for (const [name, device] of devicesOfType(devices, 'proxy')) {
      const address = forwardInTheWay(view, device);
      if (address !== undefined) throw invalid(`Listen address ${quote(address)} of device ${quote(name)} belongs to a network forward`);
    }
    if (isArriving) return;
    const added = ingressConflicts(view, devices).find(({ name }) => !isDeepStrictEqual(devices[name], existing[name]));
    if (added !== undefined) throw added.reason;
  },
  outdated: (view, { expandedDevices }) => ingressConflicts(view, expandedDevices),
  handler: ({ store, networks }) => ({
    async renderContainer(spec, instance) {
      const denied = await devicesWithoutNat(networks.firewall.others, instance.expandedDevices);
      return store.readNow((view) => withClientSources(view, withProxies(spec, instance), instance, denied));
    },
    renderVm: withProxies,
  }),
};

const withProxies = <Spec extends InstanceSpec>(spec: Spec, instance: InstanceRecord): Spec => ({ ...spec, proxies: proxySpecs(instance) });

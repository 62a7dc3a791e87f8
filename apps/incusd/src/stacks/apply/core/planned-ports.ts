import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { portRangeText } from '@incus/api/values/port-range.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isFromOutside, publishedPorts } from '../../../instances/devices/proxy/published-ports.js';
import type { Scene } from './scene.js';

/** The ports of the host that the instances among these objects begin to publish. */
export function newPortsOfObjects(scene: Scene, objects: readonly ApplyObject[]): Pick<ApplyPlan, 'new_ports'> {
  const portsIn = (view: View): string[] =>
    objects
      .flatMap(({ kind, project, name }) => (kind === 'instance' ? (findInstance(view, project, name) ?? []) : []))
      .flatMap(({ expandedDevices }) => publishedPorts(expandedDevices).filter(isFromOutside))
      .map((ports) => `${portRangeText(ports)}/${ports.protocol}`);
  const before = scene.readReal(portsIn);
  const added = before === undefined ? [] : [...new Set(scene.read(portsIn)).difference(new Set(before))];
  return added.length === 0 ? {} : { new_ports: added };
}

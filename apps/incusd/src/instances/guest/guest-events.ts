import { Injectable } from '@nestjs/common';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { Event } from '@incus/api/server/event.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { clock } from '../../core/clock.js';
import { hasGuestApi } from '../core/security-keys.js';
import { VM_HARDWARE_KEY } from '@incus/api/instances/vm-hardware.js';
import { shareTag } from '@incus/drivers/instance/qemu/options/qemu-names.js';

/** An event that tells a guest about a change of its configuration. */
export type GuestEvent = Pick<Event, 'timestamp' | 'metadata'> & { readonly type: 'config' | 'device' };

export interface GuestListening {
  readonly types: ReadonlySet<string>;
  readonly deliver: (event: GuestEvent) => void;
  /** Called when the guest API is disabled for the instance. */
  readonly end: () => void;
}

/** Notifies programs inside running instances of changes to their configuration and devices. */
@Injectable()
export class GuestEvents {
  private readonly listening = new Map<number, Set<GuestListening>>();

  /** @returns How to stop listening. */
  listen(instanceId: number, listener: GuestListening): () => void {
    const listeners = this.listening.get(instanceId) ?? new Set();
    this.listening.set(instanceId, listeners.add(listener));
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0 && this.listening.get(instanceId) === listeners) this.listening.delete(instanceId);
    };
  }

  /** Called when a change is done and stored. */
  changed(before: InstanceRecord, after: InstanceRecord): void {
    const listeners = this.listening.get(before.id);
    if (listeners === undefined) return;
    const events = changesForGuest(before, after, clock.timestamp());
    for (const listener of [...listeners]) {
      for (const event of events) if (listener.types.has(event.type)) listener.deliver(event);
      if (hasGuestApi(after.expandedConfig)) continue;
      listeners.delete(listener);
      listener.end();
    }
  }
}

type Parts = Pick<InstanceRecord, 'expandedConfig' | 'expandedDevices'>;

/** Options whose change updates a device. For any other option, Incus reports the device as removed and added. */
const ADJUSTABLE: Readonly<Record<string, ReadonlySet<string>>> = {
  disk: new Set(['limits.max', 'limits.read', 'limits.write', 'size', 'size.state']),
  nic: new Set([
    ...['limits.ingress', 'limits.egress', 'limits.max', 'limits.priority'],
    ...['ipv4.routes', 'ipv6.routes', 'ipv4.routes.external', 'ipv6.routes.external', 'ipv4.address', 'ipv6.address'],
    ...['security.mac_filtering', 'security.ipv4_filtering', 'security.ipv6_filtering', 'security.acls'],
    ...['egress', 'ingress'].flatMap((way) => ['action', 'logged'].map((what) => `security.acls.default.${way}.${what}`)),
  ]),
};

/** In the order of Incus: configuration keys, then removed, updated and added devices. */
export function changesForGuest(before: Parts, after: Parts, timestamp: string): GuestEvent[] {
  const [had, has] = [before.expandedConfig, after.expandedConfig];
  const keys = [...new Set([...Object.keys(had), ...Object.keys(has)])].filter((key) => key.startsWith('user.') && had[key] !== has[key]);
  const config = keys.sort().map((key) => ({ key, old_value: had[key] ?? '', value: has[key] ?? '' }));
  const { removed, updated, added } = deviceChanges(before.expandedDevices, after.expandedDevices);
  const device = (action: string, devices: DevicesMap) => (name: string) => ({ action, config: inOrder(devices[name] ?? {}), name });
  // LXD's own agent would look for a share with LXD's prefix.
  const mountOf = (name: string): object =>
    has[VM_HARDWARE_KEY] === 'lxd' && after.expandedDevices[name]?.['type'] === 'disk' ? { mount: { source: shareTag(name) } } : {};
  return [
    ...config.map((metadata): GuestEvent => ({ type: 'config', timestamp, metadata })),
    ...[
      ...removed.map(device('removed', before.expandedDevices)),
      ...updated.map(device('updated', after.expandedDevices)),
      ...added.map((name) => ({ ...device('added', after.expandedDevices)(name), ...mountOf(name) })),
    ].map((metadata): GuestEvent => ({ type: 'device', timestamp, metadata })),
  ];
}

function deviceChanges(before: DevicesMap, after: DevicesMap): Readonly<Record<'removed' | 'updated' | 'added', string[]>> {
  const names = [...new Set([...Object.keys(before), ...Object.keys(after)])].sort();
  const changed = names.filter((name) => differences(before[name] ?? {}, after[name] ?? {}).length > 0);
  const updated = changed.filter((name) => {
    const [old, next] = [before[name], after[name]];
    if (old === undefined || next === undefined) return false;
    return differences(old, next).every((option) => ADJUSTABLE[next['type'] ?? '']?.has(option) === true);
  });
  const replaced = changed.filter((name) => !updated.includes(name));
  return {
    removed: replaced.filter((name) => before[name] !== undefined),
    updated,
    added: replaced.filter((name) => after[name] !== undefined),
  };
}

const differences = (a: ConfigMap, b: ConfigMap): string[] =>
  [...new Set([...Object.keys(a), ...Object.keys(b)])].filter((option) => a[option] !== b[option]);

/** Sorts the keys, as Incus does in JSON maps. */
export const inOrder = <T>(map: Readonly<Record<string, T>>): Record<string, T> =>
  Object.fromEntries(Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1)));

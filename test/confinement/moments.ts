/** Gives a guest many devices with few requests, each at its moment. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Guest } from './guest.js';
import { orRefusal, Refusal } from './row.js';

/** `hot`: the device is added while the guest runs. `changed`: it gets its restriction while the guest runs. */
export const MOMENTS = ['start', 'hot', 'changed'] as const;
export type Moment = (typeof MOMENTS)[number];

export interface PlannedDevice {
  readonly name: string;
  readonly moment: Moment;
  readonly device: ConfigMap;
  /** The device without its restriction. */
  readonly before: ConfigMap;
}

type Named = readonly [name: string, device: ConfigMap];

/** One refused device fails the whole request, so that is halved until the device is found. */
async function setDevices(guest: Guest, devices: readonly Named[], refusals: Map<string, Refusal>): Promise<void> {
  const [first] = devices;
  if (first === undefined) return;
  const refusal = await orRefusal(guest.change({ devices: Object.fromEntries(devices) }));
  if (!(refusal instanceof Refusal)) return;
  if (devices.length === 1) {
    refusals.set(first[0], refusal);
    return;
  }
  const half = Math.ceil(devices.length / 2);
  await setDevices(guest, devices.slice(0, half), refusals);
  await setDevices(guest, devices.slice(half), refusals);
}

/** Starts a stopped guest, and brings all devices into their final state. @returns The refusals, by the name of the device. */
export async function startWithDevices(guest: Guest, planned: readonly PlannedDevice[]): Promise<Map<string, Refusal>> {
  const refusals = new Map<string, Refusal>();
  const at = (moment: Moment, state: 'device' | 'before'): Named[] =>
    planned.filter((plan) => plan.moment === moment && !refusals.has(plan.name)).map((plan) => [plan.name, plan[state]]);
  await setDevices(guest, [...at('start', 'device'), ...at('changed', 'before')], refusals);
  await guest.start();
  await setDevices(guest, [...at('hot', 'device'), ...at('changed', 'device')], refusals);
  return refusals;
}

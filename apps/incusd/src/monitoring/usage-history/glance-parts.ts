import { isIP } from 'node:net';
import type { InstanceState } from '@incus/api/instances/instance-state.js';

export const SPARKLINE_STEPS = 30;
export const SPARKLINE_STEP_MS = 3_600_000 / SPARKLINE_STEPS;
const ADDRESSES_MAX = 16;

/** The averages of {@link SPARKLINE_STEPS} equal parts. */
export function sparklineOf(values: readonly (number | null)[]): (number | null)[] {
  const width = values.length / SPARKLINE_STEPS;
  return Array.from({ length: SPARKLINE_STEPS }, (_, step) => {
    const measured = values.slice(step * width, (step + 1) * width).filter((value) => value !== null);
    return measured.length === 0 ? null : Math.round((1000 * measured.reduce((sum, value) => sum + value, 0)) / measured.length) / 1000;
  });
}

/** IPv4 first, and those of NIC devices before those of the guest's own interfaces. A VM's agent may report any text. */
export function globalAddresses(network: InstanceState['network']): string[] {
  const interfaces = Object.values(network ?? {}).sort((a, b) => Number(a.host_name === '') - Number(b.host_name === ''));
  const all = interfaces.flatMap(({ addresses }) => addresses.filter(({ scope }) => scope === 'global').map(({ address }) => address));
  const ofFamily = (family: number): string[] => all.filter((address) => !address.includes('%') && isIP(address) === family);
  return [...new Set([...ofFamily(4), ...ofFamily(6)])].slice(0, ADDRESSES_MAX);
}

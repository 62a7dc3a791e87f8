/**
 * Each NIC can hold an address, also while its instance is stopped. `limits.instances` bounds the first NIC of each instance on a network.
 * This rule bounds the further ones that a restricted project has on a network of the project `default` (decision 121).
 */
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';
import { parseCidr, parseIp } from '@incus/api/values/address.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listItems, quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { View } from '../../store/store.js';
import { findNetwork } from '../networks/networks.repository.js';
import { judgedInstances } from '../projects/project-contents.repository.js';
import { effectiveProjectOf, findProject, type ProjectRecord } from '../projects/projects.repository.js';
import type { Change, JudgedInstance } from './judged.js';

/** A project gets one of so many addresses for its further NICs. */
const SHARES = 8n;
const LIFTING_KEY = 'restricted.devices.nic';

/** By the name of the network: the NICs after the first of each instance. */
function furtherNics(instances: readonly JudgedInstance[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { expandedDevices } of instances) {
    const joined = new Set<string>();
    for (const { type, network, parent } of Object.values(expandedDevices)) {
      const name = network || parent;
      if (type !== 'nic' || !name) continue;
      if (joined.has(name)) counts.set(name, (counts.get(name) ?? 0) + 1);
      joined.add(name);
    }
  }
  return counts;
}

const numberOf = (address: string): bigint => (parseIp(address.trim())?.bytes ?? []).reduce((sum, byte) => sum * 256n + BigInt(byte), 0n);

function sizeOfRange(range: string): bigint {
  const [first = '', last = first] = range.split('-');
  return numberOf(last) - numberOf(first) + 1n;
}

/** The addresses of the scarcer family. Undefined if the network hands out none. */
function addressCount(config: ConfigMap): bigint | undefined {
  const counts = ['ipv4', 'ipv6'].flatMap((family) => {
    const subnet = parseCidr(config[`${family}.address`] ?? '');
    if (subnet === undefined) return [];
    const ranges = listItems(config[`${family}.dhcp.ranges`] ?? '').map(sizeOfRange);
    const whole = 1n << BigInt(subnet.address.bytes.length * 8 - subnet.prefixLength);
    return ranges.length === 0 ? [whole] : [whole, ranges.reduce((sum, size) => sum + size)];
  });
  return counts.length === 0 ? undefined : counts.reduce((least, count) => (count < least ? count : least));
}

/** Undefined: no limit. */
function shareOf(view: View, project: ProjectRecord, network: string): number | undefined {
  const owner = effectiveProjectOf(project, 'networks');
  if (owner !== 'default' && findNetwork(view, '', owner, network) !== undefined) return undefined;
  const count = addressCount(findNetwork(view, '', 'default', network)?.config ?? {});
  return count === undefined ? undefined : Number(count / SHARES);
}

/**
 * A project that is above its share keeps its NICs, and cannot get more.
 * @param changes All that one request changes in the project. @throws Fault `invalid`
 */
export function requireSubnetShares(view: View, projectName: string, changes: readonly Change<JudgedInstance>[]): void {
  const replaced = changes.flatMap(({ before }) => before ?? []);
  const had = furtherNics(replaced);
  const wanted = furtherNics(changes.map(({ after }) => after));
  const growing = [...wanted].filter(([network, count]) => count > (had.get(network) ?? 0));
  const project = growing.length === 0 ? undefined : findProject(view, projectName);
  if (project === undefined || !isRestrictedProject(project.config) || project.config[LIFTING_KEY] === 'allow') return;
  const names = new Set(replaced.map(({ name }) => name));
  const ofOthers = furtherNics(judgedInstances(view, 'i.project_id = ?', [project.id]).filter(({ name }) => !names.has(name)));
  for (const [network, count] of growing) {
    const share = shareOf(view, project, network);
    const total = count + (ofOthers.get(network) ?? 0);
    if (share === undefined || total <= share) continue;
    throw invalid(
      `Too many NICs on the shared network ${quote(network)}: project ${quote(projectName)} may have one for each instance and ${share} more, and would have ${total} more. Remove NICs, or use a network of the project`,
      restrictedBy(projectName, [LIFTING_KEY]),
    );
  }
}

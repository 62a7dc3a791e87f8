import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import { bytesOf, given, isSet, numberOf, prefixed, requireKnownKeys, sizeOf, sizeText } from './known-keys.js';
import { GPU_ADVICE } from './service-keys.js';
import type { Stack } from './stack.js';

const DEFAULT_SHARES = 1024;
const DEFAULT_PERIOD_US = 100_000;

function allowanceOf(service: YamlValue, cpus: YamlValue): string {
  const shares = service.get('cpu_shares');
  const count =
    numberOf(cpus) || Math.max(0, numberOf(service.get('cpu_quota'))) / (numberOf(service.get('cpu_period')) || DEFAULT_PERIOD_US);
  const isWeighted = ![0, DEFAULT_SHARES].includes(numberOf(shares));
  if (count === 0) return isWeighted ? `${Math.max(1, Math.round((100 * numberOf(shares)) / DEFAULT_SHARES))}%` : '';
  if (isWeighted) shares.fail('a service can have a share of the CPUs or a limit, not both. Remove one');
  return count >= 0.01 ? `${Math.round(count * 100)}ms/100ms` : cpus.fail('expected a number of CPUs, such as 0.5');
}

/** Docker's value is the sum of memory and swap. */
function swapOf(total: YamlValue, memory: YamlValue): string {
  if (total.text() === '-1') return 'true';
  if (sizeOf(total) === '') return '';
  if (sizeOf(memory) === '' || bytesOf(total) < bytesOf(memory))
    total.fail('it includes the memory, so it needs a memory limit that is not larger');
  return bytesOf(total) === bytesOf(memory) ? 'false' : sizeText(bytesOf(total) - bytesOf(memory));
}

function ulimitOf(value: YamlValue): YamlValue {
  const limit = (one: YamlValue): string => one.text().replace(/^-1$/, 'unlimited');
  if (value.kind !== 'map') return value.with(limit(value));
  requireKnownKeys(value, ['soft', 'hard']);
  return value.with(`${limit(value.get('soft'))}:${limit(value.get('hard'))}`);
}

export function limitKeys(service: YamlValue, { files }: Stack): ConfigMap {
  const resources = service.get('deploy').get('resources');
  const limits = resources.get('limits');
  requireKnownKeys(resources, ['limits', 'reservations']);
  requireKnownKeys(limits, ['cpus', 'memory', 'pids']);
  // Only Swarm reserves CPUs.
  requireKnownKeys(resources.get('reservations'), ['cpus', 'memory'], { devices: GPU_ADVICE });
  for (const reserved of [service.get('mem_reservation'), resources.get('reservations').get('memory')])
    if (sizeOf(reserved) !== '') files.warn(reserved.problem('no memory is reserved. Limit the memory of the other services instead'));
  const either = (ofDeploy: string, own: string): YamlValue => (isSet(limits.get(ofDeploy)) ? limits.get(ofDeploy) : service.get(own));
  const memory = either('memory', 'mem_limit');
  return {
    ...given({
      'limits.cpu.allowance': allowanceOf(service, either('cpus', 'cpus')),
      // A number alone would be a count of CPUs.
      'limits.cpu': service.get('cpuset').text().replace(/^\d+$/, '$&-$&'),
      'limits.memory': sizeOf(memory),
      'limits.memory.swap': swapOf(service.get('memswap_limit'), memory),
      'limits.memory.oom_priority': service.get('oom_score_adj').text(),
      'limits.processes': either('pids', 'pids_limit')
        .text()
        .replace(/^(-1|0)$/, ''),
      'oci.shm_size': sizeOf(service.get('shm_size')),
    }),
    ...prefixed('limits.kernel.', service.get('ulimits').map(ulimitOf).textMap()),
    ...prefixed('linux.sysctl.', service.get('sysctls').textMap()),
  };
}

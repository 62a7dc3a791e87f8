import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** What a server can give to the CPUs of its VMs. Members send this to each other. */
export interface HostCpu {
  readonly architecture: string;
  readonly isEmulated: boolean;
  readonly flags: readonly string[];
}

/** What a running VM needs from the target of a live migration. Members send this to each other. */
export interface RunningCpu {
  readonly flags: readonly string[];
  /** The first release booted it, with the host's model and one socket of plain cores: members of that release can resume it. */
  readonly isPlain: boolean;
}

/** Ability to report CPU flags. */
export interface CpuReporting {
  /** @returns Undefined when the server cannot run VMs. */
  hostCpu(): Promise<HostCpu | undefined>;
  /** @throws Fault when the VM does not run or does not respond */
  runningCpu(spec: InstanceSpec): Promise<RunningCpu>;
}

export const canReportCpus = (driver: InstanceDriver): driver is InstanceDriver & CpuReporting => 'hostCpu' in driver;

/** The model that exists on every x86 server, and to which the common flags are added. */
export const COMMON_BASELINE = 'kvm64';

/** These flags need the host's performance counters, power management or enclave memory, which a generic model does not have. */
const NOT_FOR_BASELINE = /^(intel-pt.*|arch-lbr|pdcm|ds|ds-cpl|dtes64|monitor|sgx.*)$/;

/** The flags that all servers have, for {@link COMMON_BASELINE}. Emulating servers count only if none has KVM. */
export function commonFlags(hosts: readonly HostCpu[]): string[] {
  const withKvm = hosts.filter(({ isEmulated }) => !isEmulated);
  const [first = [], ...others] = (withKvm.length > 0 ? withKvm : hosts).map(({ flags }) => new Set(flags));
  return [...first].filter((flag) => !NOT_FOR_BASELINE.test(flag) && others.every((flags) => flags.has(flag))).sort();
}

/** @returns Such as `the CPU flags avx2, sha-ni`. Undefined when `offered` has all that are `needed`. */
export function missingFlags(needed: readonly string[], offered: Iterable<string>): string | undefined {
  const have = new Set(offered);
  const missing = needed.filter((flag) => !have.has(flag)).sort();
  return missing.length === 0 ? undefined : `the CPU flag${missing.length > 1 ? 's' : ''} ${missing.join(', ')}`;
}

import { existsSync } from '../lanes/blocking.js';
import { readFile } from '../lanes/files.js';
import { ok, type Outcome, warning } from './host-check.js';

export interface KvmFacts {
  readonly isUsable: boolean;
  readonly isX86: boolean;
  readonly cpuInfo: string;
  readonly hasDevice: boolean;
  /** The module for this CPU is loaded. */
  readonly hasModule: boolean;
}

export async function probeKvm(isUsable: boolean): Promise<Outcome> {
  return diagnoseKvm({
    isUsable,
    isX86: process.arch === 'x64',
    cpuInfo: await readFile('/proc/cpuinfo', 'utf8'),
    hasDevice: existsSync('/dev/kvm'),
    hasModule: ['kvm_intel', 'kvm_amd'].some((name) => existsSync(`/sys/module/${name}`)),
  });
}

/** Why KVM is missing. The causes are in the order in which they have to be fixed. Pure. */
export function diagnoseKvm({ isUsable, isX86, cpuInfo, hasDevice, hasModule }: KvmFacts): Outcome {
  if (isUsable) return ok('/dev/kvm');
  const lacking = (cause: string, advice: string): Outcome => warning(`VMs are emulated, which is many times slower: ${cause}`, advice);
  const flags = /^flags\s*:(.*)$/m.exec(cpuInfo)?.[1]?.split(' ') ?? [];
  const isIntel = /GenuineIntel/.test(cpuInfo);
  const inFirmware = `${isIntel ? 'VT-x' : 'SVM'} in the host's firmware settings`;
  if (isX86 && !flags.includes('vmx') && !flags.includes('svm'))
    return flags.includes('hypervisor')
      ? lacking('this host is a VM without nested virtualization', 'Turn on nested virtualization in its hypervisor')
      : lacking('the CPU offers no virtualization', `Turn on ${inFirmware}`);
  if (hasDevice) return lacking('the daemon may not open /dev/kvm', 'Give root access to /dev/kvm, then restart incusd');
  if (!isX86) return lacking('/dev/kvm is missing', 'Boot a kernel with KVM at EL2. In a VM, turn on nested virtualization');
  if (hasModule) return lacking('/dev/kvm is missing', 'Pass /dev/kvm into the container that runs incusd, then restart incusd');
  const module = isIntel ? 'kvm_intel' : 'kvm_amd';
  return lacking(`the module ${module} is not loaded`, `Run "modprobe ${module}", then restart incusd. If it fails, turn on ${inFirmware}`);
}

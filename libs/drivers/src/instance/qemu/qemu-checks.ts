/** What this host has and lacks for VMs, for `incus admin doctor` and `lxd-to-incus`. */
import type { HostCheck } from '@incus/api/host/doctor.js';
import { findProgram } from '../../host/programs/find-program.js';
import { apparmorOutcome, ok, type Outcome, probePrograms, type Probes, runProbes, warning } from '../../host/checks/host-check.js';
import { probeKvm } from '../../host/checks/kvm-check.js';
import { hasModule, moduleAdvice, probeModules } from '../../host/checks/module-check.js';
import { installAdvice } from '../../host/programs/packages.js';
import { findAgent } from './agent/agent-folder.js';
import { hasKernelVsock } from './agent/vsock.js';
import { hasPlatformKey } from './firmware/firmware.js';
import { findBios, firmwareBuilds, firmwarePackage } from './firmware/firmware-builds.js';
import { lackOfConfinement } from './host/vm-confinement.js';
import { DISC_PROGRAMS } from './devices/generated-isos.js';
import { lookAtQemu, type QemuHost, qemuOutcome } from './host/qemu-host.js';
import { findVirtiofsd } from './devices/shared-directories.js';

export interface VmChecks {
  /** Of the VMs that can run here. */
  readonly architecture: string;
  readonly checks: readonly HostCheck[];
}

/** @param agentPath The value of `INCUS_AGENT_PATH`. */
export async function checkVmHost(agentPath: string): Promise<VmChecks> {
  const host = await lookAtQemu();
  const { architecture, program, version } = host;
  const checks = await runProbes('vms', {
    kvm: () => probeKvm(host.accelerator === 'kvm'),
    qemu: () => qemuOutcome(architecture, version),
    ...(version === '' ? {} : moduleProbes(host)),
    'qemu-img': () => probePrograms(['qemu-img'], 'Images of VMs'),
    ...firmwareProbes(architecture),
    swtpm: () => probePrograms(['swtpm'], 'TPM devices'),
    virtiofsd: () => found(findVirtiofsd(), 'Directories are shared by 9p only, without hot-plug', installAdvice('virtiofsd')),
    genisoimage: async () => {
      const paths = await Promise.all(DISC_PROGRAMS.map(([name]) => findProgram(name)));
      return found(paths.find(Boolean), 'The disks "cloud-init:config" and "agent:config" cannot be built', installAdvice('genisoimage'));
    },
    ...agentProbes(agentPath, architecture),
    'vhost-net': () => probeVhost(host.hasVhostNet, 'net', 'NICs are slower'),
    'vhost-vsock': async () =>
      probeVhost(await hasKernelVsock(), 'vsock', 'The agent is away for some seconds when a VM is saved or moved'),
    vfio: () => probeModules([['vfio_pci', 'VFIO_PCI', 'PCI passthrough']]),
    'qemu-apparmor': async () => apparmorOutcome('QEMU processes', await lackOfConfinement(program)),
  });
  return { architecture, checks };
}

const found = (path: string | undefined, detail: string, advice: string): Outcome =>
  path === undefined ? warning(detail, advice) : ok(path);

/** The parts of QEMU that distributions package separately. */
function moduleProbes({ hasSpice, hasVnc, deviceModels }: QemuHost): Probes {
  const device = (name: string, detail: string) => (): Outcome =>
    deviceModels.has(name) ? ok(name) : warning(detail, `${installAdvice(`qemu-system-common:${name}`)}, then restart incusd`);
  return {
    display: device(deviceModels.has('virtio-vga') ? 'virtio-vga' : 'virtio-gpu-pci', 'QEMU lacks the display device that every VM has'),
    spice: () =>
      hasSpice
        ? ok('incus console --type=vga')
        : warning('VMs have no graphical console', `${installAdvice('qemu-system-modules-spice')}, then restart incusd`),
    vnc: () =>
      hasVnc
        ? ok('the screen of VMs in the web console')
        : warning('The web console cannot show the screen of VMs', 'Install a QEMU with VNC and its keyboard maps, then restart incusd'),
    'usb-redirection': device('usb-redir', 'SPICE clients cannot redirect USB devices'),
    'usb-passthrough': device('usb-host', 'VMs cannot have "usb" devices'),
  };
}

function firmwareProbes(architecture: string): Probes {
  const advice = installAdvice(firmwarePackage(architecture));
  return {
    uefi: () => found(firmwareBuilds(architecture, false)[0]?.code, 'UEFI firmware is missing', advice),
    'secure-boot': () =>
      found(
        firmwareBuilds(architecture, true)[0]?.code,
        'UEFI firmware with Secure Boot is missing',
        `${advice}, or set security.secureboot=false`,
      ),
    'secure-boot-keys': async () => {
      const template = firmwareBuilds(architecture, true)[0]?.template;
      if (template !== undefined && (await hasPlatformKey(template))) return ok(template);
      return warning(
        'No variable store with enrolled keys is installed: Secure Boot verifies nothing in new VMs',
        'Set INCUS_EDK2_PATH to a firmware with keys, or enroll keys in each VM',
      );
    },
    ...(architecture === 'x86_64' ? { csm: () => found(findBios(), 'security.csm needs SeaBIOS', installAdvice('seabios')) } : {}),
  };
}

function agentProbes(agentPath: string, architecture: string): Probes {
  const probe = (system: string, detail: string, advice: string) => async (): Promise<Outcome> =>
    found(
      await findAgent(agentPath, { architecture, config: { 'image.os': system } }),
      `${system} guests get no agent${detail}`,
      agentPath === '' ? advice : `Put "incus-agent.${system.toLowerCase()}.${architecture}" into "${agentPath}" (INCUS_AGENT_PATH)`,
    );
  return {
    agent: probe('Linux', ', which "incus exec" and "incus file" need', installAdvice('incus-agent')),
    'windows-agent': probe('Windows', '', `${installAdvice('incus-agent')}, 7.0 or later`),
  };
}

async function probeVhost(isUsable: boolean, kind: 'net' | 'vsock', effect: string): Promise<Outcome> {
  if (isUsable) return ok(`/dev/vhost-${kind}`);
  const canLoad = await hasModule(`vhost_${kind}`, `VHOST_${kind.toUpperCase()}`);
  return warning(
    `${effect}: /dev/vhost-${kind} is missing`,
    canLoad ? `Run "modprobe vhost_${kind}", then restart incusd` : moduleAdvice(),
  );
}

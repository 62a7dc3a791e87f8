import type { ReactNode } from 'react';
import { byteSizeError, parseByteSize } from '@incus/api/values/units.js';
import { useResources } from '../../editor/hardware/host-devices.js';
import { countOf, formatBytes } from '../../text/format.js';
import { Notice } from '../../ui/notice.js';

interface TooLargeProps {
  readonly cpus: string | undefined;
  readonly memory: string | undefined;
  /** Undefined: the server that answers. */
  readonly member: string | undefined;
}

/** Warns of limits that were probably meant differently: Proxmox takes memory in MiB, and `1,5` names two CPUs. */
export function TooLarge({ cpus = '', memory = '', member }: TooLargeProps): ReactNode {
  const host = useResources(member, `${cpus}${memory}` !== '').query.data;
  const bytes = byteSizeError(memory) === undefined ? parseByteSize(memory) : 0;
  const warnings = [
    /^\d+,\d+$/.test(cpus) && `This pins it to the CPUs ${cpus.replace(',', ' and ')} of the host.`,
    host && Number(cpus) > host.cpu.total && `The host has only ${countOf(host.cpu.total, 'CPU')}.`,
    host && bytes > host.memory.total && `The host has only ${formatBytes(host.memory.total)} of memory. Check the unit.`,
  ].filter(Boolean);
  return warnings.length > 0 && <Notice tone="warning">{warnings.join(' ')}</Notice>;
}

import { numberIn, readKernelFile, type UsageReading } from '../../../host/usage/usage-counters.js';
import { hostSideTraffic } from '../../nics/nic-traffic.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { cpuSeconds } from './vm-state.js';

/** What the QEMU process uses. Neither QEMU nor the guest is asked, so neither can hold it up or falsify it. */
export function processUsage(pid: number, { nics }: Pick<VmSpec, 'nics'>): UsageReading {
  const [stat, status, io] = ['stat', 'status', 'io'].map((file) => readKernelFile(`/proc/${pid}/${file}`));
  const counter = (pattern: RegExp): Map<string, number> | undefined => {
    const bytes = numberIn(io, pattern);
    return bytes === undefined ? undefined : new Map([['process', bytes]]);
  };
  const resident = numberIn(status, /^VmRSS:\s+(\d+) kB$/m, 1024);
  return {
    cpuSeconds: stat === undefined ? undefined : cpuSeconds(stat),
    // The kernel counts huge pages apart.
    memoryBytes: resident && resident + (numberIn(status, /^HugetlbPages:\s+(\d+) kB$/m, 1024) ?? 0),
    readBytes: counter(/^read_bytes: (\d+)$/m),
    writtenBytes: counter(/^write_bytes: (\d+)$/m),
    ...hostSideTraffic(nics),
  };
}

const ASK_EVERY_MS = 30_000;
/** An answer counts for this long, also while the agent must not be asked. */
const VALID_MS = 300_000;

/** The memory that one guest says it uses. The host sees only how much the guest has ever touched. */
export class GuestMemory {
  private told: { readonly bytes: number; readonly atMs: number } | undefined;
  private nextMs = 0;

  constructor(private readonly now: () => number = () => performance.now()) {}

  /** Undefined without a recent and possible answer. */
  get bytes(): number | undefined {
    return this.told !== undefined && this.now() - this.told.atMs < VALID_MS ? this.told.bytes : undefined;
  }

  /** Asks the agent, unless that was done a moment ago or is still under way. Never rejects. @param bytesMax What the VM has. */
  async refresh(ask: () => Promise<number>, bytesMax: number): Promise<void> {
    if (this.now() < this.nextMs) return;
    this.nextMs = Number.POSITIVE_INFINITY;
    // Many guests have no agent. The caller then uses the host's figure.
    const bytes = await ask().catch(() => Number.NaN);
    this.told = bytes > 0 && bytes <= bytesMax ? { bytes, atMs: this.now() } : undefined;
    this.nextMs = this.now() + ASK_EVERY_MS;
  }
}

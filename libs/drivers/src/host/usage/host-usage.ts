import { numberIn, PhysicalDevices, readKernelFile, type Traffic, trafficIn, type UsageReading } from './usage-counters.js';

/** Of the clock in /proc, on every Linux that Debian runs on. */
const TICKS_PER_SECOND = 100;
/** The unit of `/proc/diskstats`, whatever the disk has. */
const SECTOR_BYTES = 512;

/** Reads what the whole host uses. */
export class HostUsage {
  private readonly physical: PhysicalDevices;

  /** @param root Below which `/proc` and `/sys` are; empty for the real ones. */
  constructor(private readonly root = '') {
    this.physical = new PhysicalDevices(root);
  }

  read(): UsageReading {
    return { cpuSeconds: this.cpuSeconds(), memoryBytes: this.memoryBytes(), ...this.disks(), ...this.traffic() };
  }

  /** Without idle time, waits for I/O, and the time that a hypervisor gave to others. `user` includes VMs. */
  private cpuSeconds(): number | undefined {
    const ticks = /^cpu +(\d+) (\d+) (\d+) \d+ \d+ (\d+) (\d+)/.exec(readKernelFile(`${this.root}/proc/stat`, 1) ?? '');
    return ticks === null ? undefined : ticks.slice(1).reduce((sum, count) => sum + Number(count), 0) / TICKS_PER_SECOND;
  }

  private memoryBytes(): number | undefined {
    const text = readKernelFile(`${this.root}/proc/meminfo`, 1);
    const [total, available] = [numberIn(text, /^MemTotal: +(\d+)/m, 1024), numberIn(text, /^MemAvailable: +(\d+)/m, 1024)];
    return total === undefined || available === undefined ? undefined : total - available;
  }

  private disks(): Pick<UsageReading, 'readBytes' | 'writtenBytes'> {
    const text = readKernelFile(`${this.root}/proc/diskstats`);
    if (text === undefined) return { readBytes: undefined, writtenBytes: undefined };
    const [readBytes, writtenBytes] = [new Map<string, number>(), new Map<string, number>()];
    for (const [, major, minor, name = '', read, written] of text.matchAll(/^ *(\d+) +(\d+) (\S+) \d+ \d+ (\d+) \d+ \d+ \d+ (\d+)/gm)) {
      if (!this.physical.isDisk(`${major}:${minor}`)) continue;
      readBytes.set(name, Number(read) * SECTOR_BYTES);
      writtenBytes.set(name, Number(written) * SECTOR_BYTES);
    }
    return { readBytes, writtenBytes };
  }

  /** A host that is a container itself has no hardware: the usual names stand in for it. */
  private traffic(): Traffic {
    const text = readKernelFile(`${this.root}/proc/net/dev`) ?? '';
    const ofHardware = trafficIn(text, (name) => this.physical.isNic(name));
    return ofHardware.sentBytes.size > 0 ? ofHardware : trafficIn(text, (name) => /^(eth|en)[^.]*$/.test(name));
  }
}

import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { arrayFaults } from '@incus/drivers/host/disks/disk-faults.js';
import { smartProbes } from '@incus/drivers/host/disks/smart.js';
import { DiskProbes } from '@incus/drivers/host/disks/disk-probes.js';
import { zfsProbes } from '@incus/drivers/host/disks/zfs-errors.js';
import { Settings } from '../../../core/config/settings.js';
import { DoctorService } from '../../../server/doctor/doctor.service.js';
import { HostWatch } from '../../../server/host-state/host-watch.js';
import { Loop } from '../../../core/loop.js';
import type { HostFacts } from '../../../core/member/member-facts.js';
import { PROBE_MS } from './patience.js';

/** SMART commands can stall a disk's queue, and their results change slowly. */
const SMART_MS = 10 * 60_000;

/** Gathers the state of this host's disks, repairs and programs. It works only when asked. */
@Injectable()
export class HostFactsReader {
  private readonly smart = new DiskProbes('smart');
  private readonly zfs = new DiskProbes('zfs');
  private smartFailure: string | undefined;
  private smartAtMs = Number.NEGATIVE_INFINITY;
  private readonly smartReads = new Loop(
    async () => {
      const probes = await smartProbes();
      this.smartFailure = undefined;
      await this.smart.run(probes);
    },
    (error) => (this.smartFailure = messageOf(error)),
  );

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(HostWatch) private readonly watch: HostWatch,
    @Inject(DoctorService) private readonly doctor: DoctorService,
  ) {}

  /** If the disks answer too late, their results are in the next report. */
  async read(): Promise<HostFacts> {
    if (this.settings.fake) return { unrepaired: [], disks: [] };
    const [ofDisks, doctor] = await Promise.all([this.readDisks(), this.doctor.recentProblems(PROBE_MS)]);
    return { unrepaired: this.watch.unrepaired, ...ofDisks, doctor };
  }

  private async readDisks(): Promise<Pick<HostFacts, 'disks' | 'smartFailure'>> {
    if (performance.now() - this.smartAtMs > SMART_MS) {
      this.smartAtMs = performance.now();
      await within(PROBE_MS, Promise.all([this.smartReads.now(), zfsProbes().then((probes) => this.zfs.run(probes))]));
    }
    return {
      disks: [...(await arrayFaults()), ...this.zfs.faults, ...this.smart.faults],
      smartFailure: this.smartFailure,
    };
  }
}

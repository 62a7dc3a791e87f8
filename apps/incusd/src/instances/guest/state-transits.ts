import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { ifPresent, isPresent } from '@incus/drivers/host/files/if-present.js';
import { readdir } from '@incus/drivers/host/lanes/files.js';
import { TransitArea } from '@incus/drivers/instance/transit/transit-area.js';
import { Settings } from '../../core/config/settings.js';

/** The fence leaves out directories that begin with a dot. */
const NAME = /^\.transit-(\d+)-([0-9a-f]+)$/;
/** The rest is for the other guests, and for the restored processes. */
const MEMORY_SHARE_MAX = 0.5;

/** The saved state of a moving container, in this member's memory. */
export interface Transit {
  readonly instanceId: number;
  /** The name of the ticket: an empty file that stands in the volume's `state` for as long as this state matches the disks. */
  readonly token: string;
  readonly area: TransitArea;
  readonly bytes: number;
  /** Rejects if the state does not arrive from the source. */
  arrival: Promise<void>;
}

/** The states that are outside of their volumes during a move (decision 152). `TransitEnds` ends each. */
@Injectable()
export class StateTransits {
  private readonly all = new Set<Transit>();

  constructor(@Settings private readonly settings: Settings) {}

  /** @throws Fault if this member cannot spare the memory */
  async open(instanceId: number, token: string, bytes: number): Promise<Transit> {
    const wanted = this.all.values().reduce((sum, other) => sum + other.bytes, bytes);
    if (wanted > process.availableMemory() * MEMORY_SHARE_MAX) throw new Fault('unavailable', 'There is too little free memory');
    const transit = this.add(instanceId, token, bytes);
    await transit.area.create(bytes).catch(async (error: unknown) => {
      await Promise.allSettled([this.remove(transit)]);
      throw error;
    });
    return transit;
  }

  /** At the start of the daemon. @returns Those of the previous daemon. */
  async adoptLeftovers(): Promise<Transit[]> {
    const names = (await ifPresent(readdir(this.settings.paths.run))) ?? [];
    return names.flatMap((name) => {
      const [, id, token] = NAME.exec(name) ?? [];
      return token === undefined || this.all.values().some((known) => known.token === token) ? [] : this.add(Number(id), token, 0);
    });
  }

  /** @param directory The `state` of the instance's volume. @returns The one whose ticket is there. */
  async namedIn(instanceId: number, directory: string): Promise<Transit | undefined> {
    for (const transit of this.all)
      if (transit.instanceId === instanceId && (await isPresent(join(directory, transit.token)))) return transit;
    return undefined;
  }

  async remove(transit: Transit): Promise<void> {
    this.all.delete(transit);
    await transit.area.remove();
  }

  private add(instanceId: number, token: string, bytes: number): Transit {
    const { run, sidecar } = this.settings.paths;
    const area = new TransitArea(join(run, `.transit-${instanceId}-${token}`), sidecar);
    const transit = { instanceId, token, area, bytes, arrival: Promise.resolve() };
    this.all.add(transit);
    return transit;
  }
}

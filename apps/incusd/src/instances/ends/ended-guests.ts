import { uptime } from 'node:os';
import { stripVTControlCharacters } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { within } from '@incus/base/within.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import { hasApplicationRecords } from '@incus/drivers/instance/capabilities/application-records.js';
import { countsMemoryKills } from '@incus/drivers/instance/capabilities/memory-kills.js';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { driverRef } from '../core/driver-ref.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { type EndCause, isFailure } from '../core/end-cause.js';
import { EndRecorder } from './end-recorder.js';
import { type Crash, observedCause } from './observed-ends.js';

const OUTPUT_LINES = 20;
const OUTPUT_CHARACTERS = 2_000;
/** A stalled disk must not keep a guest from its release. */
const OUTPUT_MS = 2_000;

/** The guest's text is shown on terminals. */
export function lastLines(text: string): string {
  const plain = stripVTControlCharacters(text.slice(-4 * OUTPUT_CHARACTERS)).replace(/[^\P{Cc}\n\t]/gu, '');
  const lines = plain
    .replace(/^\s*\n/, '')
    .trimEnd()
    .split('\n');
  const last = lines.slice(-OUTPUT_LINES).join('\n');
  // The cut may split a surrogate pair.
  return last.slice(-OUTPUT_CHARACTERS).replace(/\p{Cs}/u, '');
}

/** Every guest that has ended is released here, and none without a cause. */
@Injectable()
export class EndedGuests {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(EndRecorder) private readonly recorder: EndRecorder,
    @Log private readonly log: Log,
  ) {}

  /** Of a guest that has ended by itself. Call it before the release. @param target Undefined: the daemon was down. */
  async observe(instance: InstanceRecord, target: StopTarget | undefined, crash?: Crash): Promise<EndCause> {
    const exitStatus = target === 'stop' || target === undefined ? await this.exitStatusOf(instance) : undefined;
    const hasHostRebooted = Date.parse(instance.lastUsedAt ?? '') < clock.nowMs() - uptime() * 1000;
    if (target === undefined && exitStatus === undefined && hasHostRebooted) return { reason: 'host-failure', caller: undefined };
    const driver = this.runtime.driver(instance.type);
    const kills = countsMemoryKills(driver) ? driver.memoryKills(driverRef(instance)) : undefined;
    return observedCause({ target, exitStatus, crash, kills, memoryLimit: instance.expandedConfig['limits.memory'] });
  }

  /** Records the end, and frees what the guest held on the host. */
  async release(instance: InstanceRecord, cause: EndCause): Promise<EndFacts> {
    const end = this.recorder.note(instance, cause, isFailure(cause) ? await this.outputOf(instance) : undefined);
    await this.runtime.driver(instance.type).release(this.specs.known(instance));
    return end;
  }

  /** For a guest that a new daemon has found stopped and released, unless its end is recorded already. */
  noteMissed(instance: InstanceRecord, cause: EndCause): void {
    const last = this.recorder.last(instance.id);
    const isRecorded = last !== undefined && Date.parse(last.at) >= Date.parse(instance.lastUsedAt ?? '');
    if (instance.lastUsedAt !== undefined && !isRecorded) this.recorder.note(instance, cause, isFailure(cause) ? '' : undefined);
  }

  /** Stores the ends of the instance with the transaction of its stop. */
  writeTo(tx: Tx, id: number): void {
    this.runtime.ends.writeTo(tx, id);
  }

  /** The end is handled even if the status cannot be read. */
  private async exitStatusOf(instance: InstanceRecord): Promise<number | undefined> {
    const driver = this.runtime.driver(instance.type);
    if (!isApplication(instance.config) || !hasApplicationRecords(driver)) return undefined;
    try {
      return await driver.exitStatus(driverRef(instance));
    } catch (error) {
      this.log.error({ err: error, instance: instance.name }, 'could not read the exit status of an instance');
      return undefined;
    }
  }

  private async outputOf(instance: InstanceRecord): Promise<string> {
    const driver = this.runtime.driver(instance.type);
    const read = async (): Promise<string> =>
      isApplication(instance.config) && hasApplicationRecords(driver)
        ? (await driver.readOutput(driverRef(instance), { tail: OUTPUT_LINES })).text
        : (await driver.consoleLog(this.specs.known(instance))).toString();
    try {
      return lastLines((await within(OUTPUT_MS, read())) ?? '');
    } catch (error) {
      this.log.warn({ err: error, instance: instance.name }, 'could not read the last output of an instance');
      return '';
    }
  }
}

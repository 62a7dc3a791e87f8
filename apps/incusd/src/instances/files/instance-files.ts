import { Inject, Injectable } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import type { FileTree, FileTrees } from '../../core/files/file-tree.js';
import { KeptConnections } from '../../core/files/kept-connections.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstancesService } from '../listing/instances.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { refuseCoveredPath } from './covered-paths.js';
import { refuseKeptReady } from '../core/kept-ready.js';

/** File access in running and stopped instances. Only the driver's confined server opens paths in a guest. */
@Injectable()
export class InstanceFiles implements FileTrees {
  private readonly kept = new KeptConnections();

  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @EventHubOf private readonly events: EventHub,
  ) {
    runtime.onChange((id) => void (runtime.isRunning(id) || this.kept.close(id)));
  }

  async find(caller: Caller, { name = '' }: Readonly<Record<string, string>>): Promise<FileTree> {
    const instance = await this.runtime.beforeUse(await this.instances.record(caller, name));
    refuseKeptReady(instance);
    const isRunning = this.runtime.isRunning(instance.id);
    // After a move in a shared pool, the volume arrives later than the row.
    if (!isRunning) await this.volumes.reach(this.specs.volumeOf(instance));
    const driver = this.runtime.driver(instance.type);
    const openFor = driver.openFilesFor?.bind(driver);
    return {
      connect: () => driver.openFiles(this.specs.known(instance), this.runtime.handle(instance.id)),
      connectFor: openFor && ((input) => openFor(this.specs.known(instance), this.runtime.handle(instance.id), input)),
      mayLoseServer: isRunning,
      requireServed: (path) => {
        if (!isRunning && instance.type === 'container') refuseCoveredPath(instance, path);
      },
      ...(isRunning ? { kept: this.kept.of(instance.id) } : {}),
      // As in Incus 6.0, file events have no requestor.
      announce: (deed, path) => this.events.lifecycle(eventOf(undefined, `instance-file-${deed}`, instance, { path })),
    };
  }
}

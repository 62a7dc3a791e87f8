import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { applyTemplates, renderForAgent, type TemplateSubject, type TemplateTrigger } from '@incus/drivers/image/template/templates.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isOutOfSpace } from '@incus/drivers/host/files/no-space.js';
import { Log } from '../../core/log.js';
import { IDENTITY_BOOT } from '../core/identity-boot.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isPrivileged } from '../core/security-keys.js';

const TRIGGERS: readonly TemplateTrigger[] = ['create', 'copy', 'rename'];

/** Renders the templates of an image when its instance is created, copied, renamed or started. */
@Injectable()
export class InstanceTemplates {
  constructor(
    @Log private readonly log: Log,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  /**
   * Before a start: applies the trigger in `volatile.apply_template`, then the `start` trigger. A full container starts without them, so
   * that its user can free space.
   * @returns The trigger that is left for the next start, or an empty string.
   */
  async applyPending(instance: InstanceRecord, spec: InstanceSpec): Promise<string> {
    const subject: TemplateSubject = {
      name: instance.name,
      type: instance.type,
      architecture: spec.architecture,
      ephemeral: instance.ephemeral,
      privileged: isPrivileged(instance.expandedConfig),
      config: instance.expandedConfig,
      devices: instance.expandedDevices,
    };
    const due: TemplateTrigger[] = [...TRIGGERS.filter((trigger) => trigger === instance.config['volatile.apply_template']), 'start'];
    const { sharesKernel } = INSTANCE_TYPES[instance.type];
    try {
      await (sharesKernel ? applyTemplates : renderForAgent)(spec.volumePath, due, subject);
      return this.runtime.awaitingIdentity.has(instance.id) ? IDENTITY_BOOT : '';
    } catch (error) {
      if (!sharesKernel || due.includes('create') || !isOutOfSpace(error)) throw error;
      this.log.warn(
        { err: error, instance: instance.name, project: instance.project },
        'root disk is full; starting without applying templates',
      );
      return instance.config['volatile.apply_template'] ?? '';
    }
  }
}

import { Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { applyTemplates, renderForAgent, type TemplateSubject, type TemplateTrigger } from '@incus/drivers/image/template/templates.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isPrivileged } from '../core/security-keys.js';

const TRIGGERS: readonly TemplateTrigger[] = ['create', 'copy', 'rename'];

/** Renders the templates of an image when its instance is created, copied, renamed or started. */
@Injectable()
export class InstanceTemplates {
  /** Before a start: applies the trigger in `volatile.apply_template`, then the `start` trigger. */
  async applyPending(instance: InstanceRecord, spec: InstanceSpec): Promise<void> {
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
    if (!INSTANCE_TYPES[instance.type].sharesKernel) return renderForAgent(spec.volumePath, due, subject);
    await applyTemplates(spec.volumePath, due, subject);
  }
}

import { Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { applyTemplates, renderForAgent, type TemplateSubject, type TemplateTrigger } from '@incus/drivers/image/template/templates.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isPrivileged } from '../core/security-keys.js';

const TRIGGERS: readonly TemplateTrigger[] = ['create', 'copy', 'rename'];

/** Files an image wants written into its instances when they are created, copied, renamed or started. */
@Injectable()
export class InstanceTemplates {
  /** Before a start: what has been due since the last one, then what is due at every start. */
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
    for (const trigger of due) await applyTemplates(spec.volumePath, trigger, subject);
  }
}

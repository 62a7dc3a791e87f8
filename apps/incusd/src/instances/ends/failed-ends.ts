import { Inject, Injectable } from '@nestjs/common';
import type { InstanceEnd } from '@incus/api/instances/instance-end.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { findLastEnd } from '@incus/db/repositories/instances/instance-ends.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DerivedFacts } from '../../core/member/own-instances/derived-facts.js';
import { OwnInstances } from '../../core/member/own-instances/own-instances.js';
import { isFailure } from '../core/end-cause.js';
import { renderEnd } from './end-texts.js';

export interface FailedEnd extends Pick<InstanceRecord, 'project' | 'name' | 'type'> {
  readonly end: InstanceEnd;
  readonly isApplication: boolean;
}

export function failedEndOf(view: View, instance: InstanceRecord): FailedEnd | undefined {
  const { id, project, name, type, config } = instance;
  const end = findLastEnd(view, id);
  if (end === undefined || !isFailure(end)) return undefined;
  return {
    project,
    name,
    type,
    end: renderEnd(end, instance),
    isApplication: isApplication(config),
  };
}

/** The instances of this member whose last end was a failure. */
@Injectable()
export class FailedEnds extends DerivedFacts<FailedEnd> {
  constructor(@Inject(OwnInstances) instances: OwnInstances) {
    super(instances, 'last end', failedEndOf);
  }
}

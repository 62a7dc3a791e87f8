import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findEvacuation } from '@incus/db/repositories/cluster/nodes-evacuations.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Settings } from '../../core/config/settings.js';
import { EvacuationService } from '../evacuation/evacuation.service.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { runHostCommand } from './host-command.js';

export const REBOOT_MS = 600_000;

/** What a rolling reboot does to this member. No request can choose or change the command. */
@Injectable()
export class RebootSteps {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(EvacuationService) private readonly evacuation: EvacuationService,
    @Settings private readonly settings: Settings,
  ) {}

  get hasCommand(): boolean {
    return this.settings.rebootCommand !== '';
  }

  /** Safe to repeat. @returns False while one is under way that the daemon has resumed by itself. @throws Fault if it fails */
  async change(action: 'evacuate' | 'restore'): Promise<boolean> {
    const { id, name, isWitness } = this.thisMember;
    const [node, underway] = await this.store.read((view) => [findNodeById(view, id), findEvacuation(view, id)] as const);
    if (underway !== undefined) return false;
    if (isWitness || node?.state === (action === 'evacuate' ? 'evacuated' : 'created')) return true;
    const operation = await this.evacuation.change(undefined, name, { action, mode: '' });
    await operation.done;
    const { err } = operation.render();
    if (err !== '') throw new Fault('internal', err);
    return true;
  }

  /** @throws Fault with what the command has said */
  reboot(): Promise<void> {
    return runHostCommand(this.settings, 'reboot', REBOOT_MS);
  }
}

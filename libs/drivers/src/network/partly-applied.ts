import { Fault } from '@incus/base/fault.js';

/** A NIC or a link that was left out of its network. */
export interface FailedPart {
  readonly fault: Fault;
  /** The name of the transit switch. Undefined for a NIC. */
  readonly transit?: string;
}

/** The network is in effect with all its forwards and ACLs, but without some NICs or links. */
export class PartlyApplied extends Fault {
  constructor(readonly parts: readonly FailedPart[]) {
    super(parts[0]?.fault.kind ?? 'internal', parts.map(({ fault }) => fault.message).join('; '));
  }
}

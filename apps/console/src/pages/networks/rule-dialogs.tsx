import { type ReactNode, useState } from 'react';
import type { NetworkAcl, NetworkAclPut, NetworkAclRule } from '@incus/api/networks/network-acl.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { update } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { isSame } from '../../editor/merge.js';
import { yamlOf } from '../../editor/yaml.js';
import { assignments, incus, projectFlag, withInput, withoutEmpty } from '../../text/commands.js';
import { ConfirmDialog, FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';

export interface RulePlace {
  readonly acl: NetworkAcl;
  readonly url: string;
  readonly direction: 'ingress' | 'egress';
}

const ACTIONS = [
  { value: 'allow', label: 'Allow' },
  { value: 'allow-stateless', label: 'Allow, stateless' },
  { value: 'reject', label: 'Reject, and tell the sender' },
  { value: 'drop', label: 'Drop silently' },
];
const PROTOCOLS = [
  { value: '', label: 'Any protocol' },
  { value: 'tcp', label: 'TCP' },
  { value: 'udp', label: 'UDP' },
  { value: 'icmp4', label: 'ICMP' },
  { value: 'icmp6', label: 'ICMPv6' },
];
const STATES = [
  { value: 'enabled', label: 'Enabled' },
  { value: 'logged', label: 'Enabled and logged' },
  { value: 'disabled', label: 'Disabled' },
];

/** Such as `TCP 80, 443`. */
export function trafficOf({ protocol = '', destination_port, source_port, icmp_type, icmp_code }: NetworkAclRule): string {
  return [
    PROTOCOLS.find(({ value }) => value === protocol)?.label ?? protocol,
    destination_port,
    source_port && `from port ${source_port}`,
    icmp_type && `type ${icmp_type}`,
    icmp_code && `code ${icmp_code}`,
  ]
    .filter(Boolean)
    .join(' ')
    .replaceAll(',', ', ');
}

const fieldsOf = (rule: NetworkAclRule): ConfigMap => withoutEmpty({ ...rule });

/** @param seen Undefined adds the rule. @param rule Undefined removes `seen`. @throws Error if `seen` is gone */
function withRule(acl: NetworkAcl, direction: RulePlace['direction'], seen?: NetworkAclRule, rule?: NetworkAclRule): NetworkAclPut {
  const { description, ingress, egress, config } = acl;
  const index = seen === undefined ? acl[direction].length : acl[direction].findIndex((other) => isSame(other, seen));
  if (index < 0) throw new Error('Somebody else changed or removed this rule. Close this dialog and start again');
  return { description, ingress, egress, config, [direction]: acl[direction].toSpliced(index, 1, ...(rule ? [rule] : [])) };
}

/** The change of one rule, as a request and as a command. */
function useRuleChange({ acl, url, direction }: RulePlace, seen?: NetworkAclRule, rule?: NetworkAclRule) {
  const inProject = projectFlag(useSession().project);
  const single = (verb: string, one: NetworkAclRule): string =>
    incus('network', 'acl', 'rule', verb, acl.name, direction, assignments(fieldsOf(one)), inProject);
  // `rule remove` takes a filter, which may match other rules too.
  const isUnique = (one: NetworkAclRule): boolean => acl[direction].filter((other) => isSame({ ...other, ...one }, other)).length === 1;
  const command =
    rule && !seen
      ? single('add', rule)
      : seen && !rule && isUnique(seen)
        ? single('remove', seen)
        : withInput(incus('network', 'acl', 'edit', acl.name, inProject), yamlOf({ ...withRule(acl, direction, seen, rule) }));
  return { command, onSubmit: () => update<NetworkAcl>(url, (current) => withRule(current, direction, seen, rule)) };
}

/** @param seen The rule to edit. Without it, a new one. */
export function RuleDialog({ place, seen }: { readonly place: RulePlace; readonly seen?: NetworkAclRule }): ReactNode {
  const [draft, setDraft] = useState<NetworkAclRule>(seen ?? { action: 'allow', state: 'enabled' });
  const field = (key: keyof NetworkAclRule) => ({
    value: draft[key] ?? '',
    onChange: (value: string) => setDraft({ ...draft, [key]: value }),
  });
  const [hasPorts, isIcmp] = [/^(tcp|udp)$/.test(draft.protocol ?? ''), /^icmp/.test(draft.protocol ?? '')];
  const fields = fieldsOf({
    ...draft,
    ...(!hasPorts && { source_port: '', destination_port: '' }),
    ...(!isIcmp && { icmp_type: '', icmp_code: '' }),
  });
  const change = useRuleChange(place, seen, { action: draft.action, ...fields, state: draft.state });
  return (
    <FormDialog title={`${seen ? 'Edit the' : 'Add an'} ${place.direction} rule`} submitLabel={seen ? 'Save' : 'Add'} {...change}>
      <div className="field-row">
        <Select label="Action" options={ACTIONS} {...field('action')} autoFocus />
        <Select label="Protocol" options={PROTOCOLS} {...field('protocol')} />
      </div>
      {hasPorts && (
        <div className="field-row">
          <TextField label="Destination ports" placeholder="Any" hint="Such as 80,8000-8010." {...field('destination_port')} />
          <TextField label="Source ports" placeholder="Any" {...field('source_port')} />
        </div>
      )}
      {isIcmp && (
        <div className="field-row">
          <TextField label="ICMP type" placeholder="Any" {...field('icmp_type')} />
          <TextField label="ICMP code" placeholder="Any" {...field('icmp_code')} />
        </div>
      )}
      <div className="field">
        <div className="field-row">
          <TextField label="Source" placeholder="Any" {...field('source')} />
          <TextField label="Destination" placeholder="Any" {...field('destination')} />
        </div>
        <p className="hint">Addresses, subnets, ranges or $address-sets, separated by commas.</p>
      </div>
      <div className="field-row">
        <TextField label="Description" {...field('description')} />
        <Select label="State" options={STATES} {...field('state')} />
      </div>
    </FormDialog>
  );
}

export function RemoveRule({ place, seen }: { readonly place: RulePlace; readonly seen: NetworkAclRule }): ReactNode {
  return (
    <ConfirmDialog
      title={`Remove the ${place.direction} rule`}
      submitLabel="Remove"
      loses={[
        `the rule to ${seen.action}: ${trafficOf(seen)}, from ${seen.source || 'any source'} to ${seen.destination || 'any destination'}`,
      ]}
      {...useRuleChange(place, seen)}
    />
  );
}

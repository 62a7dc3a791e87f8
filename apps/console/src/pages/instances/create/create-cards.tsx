import type { ReactNode } from 'react';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { useSearchParameter } from '../../../api/location.js';
import { useMembers, useSession } from '../../../api/session.js';
import { choiceName, choiceOf, choicesOf } from '../../../editor/hardware/network-choice.js';
import { useNetworks } from '../../../editor/hardware/nic-fields.js';
import { Checkbox, Checkboxes, FileField, Segments, Select, TextArea, TextField } from '../../../ui/fields.js';
import { Notice } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { SizeField } from '../../../ui/pickers.js';
import { useMayChooseMember, useMemberOptions } from '../destination.js';
import { FirmwareField } from '../firmware-field.js';
import { firmwareOf } from '../firmware.js';
import { type Draft, memberOfIsos, nicOf, poolOf, rootOf, WINDOWS_SIZES } from './draft.js';
import { ImagePicker } from './image-picker.js';
import { IsoPicker } from './iso-picker.js';
import { TooLarge } from '../too-large.js';
import { useQuotas } from '../../../api/restrictions.js';
import { diskQuotaOf, limitProps, tightestOf } from '../../../text/quotas.js';
import { RouteField } from '../../ingress/route-field.js';

export interface Part {
  readonly draft: Draft;
  readonly onChange: (change: Partial<Draft>) => void;
}

/** What the chosen profiles give. */
export interface Inherited {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

const NO_WINDOWS = { isWindows: false, drivers: undefined, driversFile: undefined };
const NO_SOURCE = { image: undefined, file: undefined, iso: undefined, firmware: undefined, ...NO_WINDOWS };

const ORIGINS = [
  { value: 'container', label: 'Container' },
  { value: 'vm', label: 'VM' },
  { value: 'iso', label: 'VM from an ISO' },
  { value: 'disk', label: 'VM from a disk' },
];

export function Source({ draft, onChange, pools }: Part & { readonly pools: readonly string[] }): ReactNode {
  const { environment } = useSession().server;
  const [suggested] = useSearchParameter('image');
  const { origin } = draft;
  // In a cluster, another member may run VMs.
  const lacksVms = !environment.server_clustered && !environment.driver.includes('qemu');
  const sizes = {
    cpus: draft.cpus || WINDOWS_SIZES.cpus,
    memory: draft.memory || WINDOWS_SIZES.memory,
    // An uploaded disk has its own size.
    diskSize: draft.diskSize || (origin === 'iso' ? WINDOWS_SIZES.diskSize : ''),
  };
  return (
    <Card title="Name and source">
      <TextField
        label="Name"
        value={draft.name}
        onChange={(name) => onChange({ name })}
        placeholder="Random, if you leave it empty"
        pattern="\s*[A-Za-z0-9]([A-Za-z0-9\-]{0,61}[A-Za-z0-9])?\s*"
        title="Letters, digits and hyphens, but no hyphen at the start or end"
        hint="Also its host name: letters, digits and hyphens."
        autoFocus
      />
      <Segments
        label="Kind of instance"
        options={ORIGINS}
        value={origin}
        onChange={(chosen) => onChange({ origin: chosen as Draft['origin'], ...NO_SOURCE })}
      />
      {origin !== 'container' && lacksVms && (
        <Notice tone="warning">
          This server cannot run VMs. <code>incus admin doctor</code> says what it lacks.
        </Notice>
      )}
      {(origin === 'container' || origin === 'vm') && (
        <ImagePicker
          type={origin === 'vm' ? 'virtual-machine' : 'container'}
          value={draft.image}
          onChange={(image) => onChange({ image })}
          suggested={suggested}
        />
      )}
      {origin === 'iso' && (
        <IsoPicker
          label="ISO"
          hint="It stays in the storage pool as a volume. The VM boots from it, and you install on its screen."
          isRequired
          pools={pools}
          value={draft.iso}
          onChange={(iso, file) => onChange({ iso, file })}
        />
      )}
      {origin === 'disk' && (
        <FileField
          label="Disk file"
          required
          hint="A cloud image, a disk (qcow2, raw, vmdk, vdi, vhd, vhdx) or an OVA. It stays on the server as an image."
          onChange={(file) => onChange({ file })}
        />
      )}
      {(origin === 'iso' || origin === 'disk' || draft.isWindows) && (
        <Checkbox
          label="The guest is Windows"
          hint="It gets a TPM, the clock and hardware that Windows expects, and a CD with the Incus agent."
          value={draft.isWindows}
          onChange={(isWindows) => onChange(isWindows ? { isWindows, ...sizes } : NO_WINDOWS)}
        />
      )}
      {origin === 'iso' && draft.isWindows && (
        <IsoPicker
          label="VirtIO driver ISO"
          hint="virtio-win.iso. Without it, the setup of Windows finds no disk and no NIC."
          isRequired={false}
          pools={pools}
          member={draft.iso?.location}
          value={draft.drivers}
          onChange={(drivers, driversFile) => onChange({ drivers, driversFile })}
        />
      )}
    </Card>
  );
}

interface ResourcesProps extends Part {
  readonly pools: readonly string[];
  readonly profiles: readonly string[];
  readonly inherited: Inherited;
}

export function Resources({ draft, onChange, pools, profiles, inherited }: ResourcesProps): ReactNode {
  const target = memberOfIsos(draft) || draft.target;
  const chosenMember = /^[^@]/.test(target) ? target : undefined;
  const networks = useNetworks(chosenMember).data ?? [];
  const members = useMemberOptions();
  const groups = [...new Set(useMembers().flatMap((member) => member.groups))].filter((group) => group !== 'default');
  const [root, nic] = [rootOf(inherited.devices)?.[1], nicOf(inherited.devices)?.[1]];
  const isVm = draft.origin !== 'container';
  const quotas = useQuotas();
  const mayChoose = useMayChooseMember();
  const limit = (resource: string) => ({
    field: `limits.${resource}`,
    ...limitProps(tightestOf(quotas, resource), inherited.config[`limits.${resource}`]),
  });
  const fromProfiles = (value: string | undefined) => ({ value: '', label: value ? `${value} (from the profile)` : 'None' });
  return (
    <Card title="Size and network">
      <div className="field-row">
        <TextField
          label="CPUs"
          value={draft.cpus}
          onChange={(cpus) => onChange({ cpus })}
          placeholder={inherited.config['limits.cpu'] ?? (isVm ? '1' : 'No limit')}
          {...limit('cpu')}
        />
        <SizeField
          label="Memory"
          value={draft.memory}
          onChange={(memory) => onChange({ memory })}
          placeholder={inherited.config['limits.memory'] ?? (isVm ? '1GiB' : 'No limit')}
          {...limit('memory')}
        />
        <SizeField
          label="Root disk"
          value={draft.diskSize}
          onChange={(diskSize) => onChange({ diskSize })}
          placeholder={root?.['size'] ?? (isVm ? '10GiB' : 'No limit')}
          field="size"
          {...limitProps(diskQuotaOf(quotas, poolOf(draft, inherited.devices)), root?.['size'])}
        />
        {!isVm && tightestOf(quotas, 'processes') && (
          <TextField
            label="Processes"
            value={draft.processes}
            onChange={(processes) => onChange({ processes })}
            placeholder={inherited.config['limits.processes']}
            {...limit('processes')}
          />
        )}
      </div>
      {(members.length === 0 || chosenMember !== undefined) && <TooLarge cpus={draft.cpus} memory={draft.memory} member={chosenMember} />}
      <div className="field-row">
        <Select
          label="Storage pool"
          field="pool"
          value={draft.pool}
          onChange={(pool) => onChange({ pool })}
          options={[fromProfiles(root?.['pool']), ...pools]}
        />
        <Select
          label="Network"
          value={draft.network}
          onChange={(network) => onChange({ network })}
          options={[fromProfiles(choiceName(choiceOf(nic))), ...choicesOf(networks)]}
        />
        {members.length > 0 && (
          <Select
            label="Member"
            field="target"
            value={target}
            disabled={memberOfIsos(draft) !== ''}
            onChange={(chosen) => onChange({ target: chosen })}
            options={[
              { value: '', label: 'Automatic' },
              ...groups.map((group) => ({ value: `@${group}`, label: `Any in the group ${group}` })),
              ...(mayChoose ? members : members.filter(({ value }) => value === target)),
            ]}
          />
        )}
      </div>
      <RouteField value={draft.route} onChange={(route) => onChange({ route })} />
      {isVm && <FirmwareField value={draft.firmware ?? firmwareOf(inherited.config)} onChange={(firmware) => onChange({ firmware })} />}
      {profiles.length > 1 && (
        <Checkboxes
          label="Profiles"
          options={profiles}
          value={draft.profiles}
          onChange={(chosen) => onChange({ profiles: chosen })}
          hint="A profile that you tick later overrides the earlier ones."
        />
      )}
    </Card>
  );
}

export function CloudInit({ draft, onChange }: Part): ReactNode {
  const isIgnored = draft.image?.hasCloudInit === false && `${draft.sshKey}${draft.userData}`.trim() !== '';
  return (
    <Card title="First boot">
      {isIgnored && <Notice tone="warning">This image has no cloud-init and ignores these fields. Choose its “cloud” variant.</Notice>}
      <TextArea
        label="SSH public keys"
        rows={2}
        value={draft.sshKey}
        onChange={(sshKey) => onChange({ sshKey })}
        placeholder="ssh-ed25519 AAAA…"
        hint="One on each line, for the image's default user. The image needs cloud-init and an SSH server."
      />
      <TextArea
        label="Cloud-init user data"
        value={draft.userData}
        onChange={(userData) => onChange({ userData })}
        placeholder={'#cloud-config\npackages:\n  - openssh-server'}
      />
    </Card>
  );
}

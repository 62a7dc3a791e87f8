import { type FormEvent, type ReactNode, useState } from 'react';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { Project } from '@incus/api/projects/project.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { useNavigate, useSearchParameter } from '../../../api/location.js';
import { notify } from '../../../api/notifications.js';
import { useApi } from '../../../api/queries.js';
import { useAction } from '../../../api/requests.js';
import { useMay, useMembers, useProjectUrl, useSession } from '../../../api/session.js';
import { entityOf } from '../../../text/entities.js';
import { messageOf, typeName } from '../../../text/format.js';
import { Button, ButtonLink } from '../../../ui/button.js';
import { EqualCommand } from '../../../ui/command.js';
import { Checkbox, Checkboxes, FileField, Segments, Select, TextArea, TextField } from '../../../ui/fields.js';
import { Notice, Problem } from '../../../ui/notice.js';
import { Card, Page } from '../../../ui/page.js';
import { Facts } from '../../../ui/values.js';
import { instancePage, POWER, power } from '../power.js';
import { createInstance } from './create-instance.js';
import { commandsOf, type Draft, EMPTY_DRAFT, nicOf, overriddenBy, poolOf, requestOf, rootOf, sizeOf } from './draft.js';
import { ImagePicker } from './image-picker.js';
import { IsoPicker } from './iso-picker.js';
import { PlacementReasons, planPlacement, usePlacement } from './placement.js';

interface Part {
  readonly draft: Draft;
  readonly onChange: (change: Partial<Draft>) => void;
}

/** What the chosen profiles give. */
interface Inherited {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

const ORIGINS = [
  { value: 'container', label: 'Container' },
  { value: 'vm', label: 'VM' },
  { value: 'iso', label: 'VM from an ISO' },
  { value: 'disk', label: 'VM from a disk' },
];

/** `?image=FINGERPRINT&type=virtual-machine` chooses an image of this server. */
export function CreatePage(): ReactNode {
  const { project, server } = useSession();
  const [inProject, navigate] = [useProjectUrl(), useNavigate()];
  const [type] = useSearchParameter('type');
  const [draft, setDraft] = useState<Draft>({ ...EMPTY_DRAFT, origin: type === 'virtual-machine' ? 'vm' : 'container' });
  const [progress, setProgress] = useState('');
  const onChange = (change: Partial<Draft>): void => setDraft((current) => ({ ...current, ...change }));
  const profiles = useApi<Profile[]>(inProject('/1.0/profiles', { recursion: 1 })).data ?? [];
  const pools = useApi<string[]>('/1.0/storage-pools').data?.map((url) => entityOf(url).name);
  const used = draft.profiles.flatMap((name) => profiles.filter((profile) => profile.name === name));
  const inherited: Inherited = {
    config: Object.assign({}, ...used.map(({ config }) => config)),
    devices: Object.assign({}, ...used.map(({ devices }) => devices)),
  };
  const request = requestOf(draft, inherited.devices);
  const target = (draft.origin === 'iso' && draft.iso?.location) || draft.target;
  const isScheduled = server.environment.server_clustered && (target === '' || target.startsWith('@'));
  // The plan tells how many instances each member has, so it is for administrators only.
  const isPlanned = useMay()('server', 'can_edit') && isScheduled;
  const uploadsIso = draft.origin === 'iso' && draft.file !== undefined;
  // The scheduler cannot know a volume that has yet to be uploaded.
  const planned = uploadsIso ? requestOf({ ...draft, file: undefined }, inherited.devices) : request;
  // Without a plan, an ISO goes to the member that serves the page, and its VM must follow if the project allows the choice.
  const rules = useApi<Project>(uploadsIso ? path`/1.0/projects/${project}` : undefined).data?.config ?? {};
  const mayChoose = !isTrue(rules['restricted']) || rules['restricted.cluster.target'] === 'allow';
  const unplanned = uploadsIso && isScheduled && target === '' && mayChoose ? server.environment.server_name : target;
  const plan = usePlacement(planned, isPlanned ? target : undefined);

  const create = useAction(async () => {
    setProgress('');
    const member = uploadsIso && isPlanned ? (await planPlacement(project, target, planned)).member : unplanned;
    const name = await createInstance({ draft, inherited: inherited.devices, project, target: member, onChange, onProgress: setProgress });
    setProgress('Starting');
    // The instance exists now, so a failed start is reported on its page, where it can be mended.
    if (draft.start)
      await power({ project, name }, POWER.start).catch((error) =>
        notify(`${name} was created, but did not start: ${messageOf(error)}`, 'warning'),
      );
    navigate(instancePage({ project, name }, draft.start && draft.origin === 'iso' ? 'screen' : ''));
  });
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (!create.isBusy) create.run();
  };
  const source = draft.image?.title ?? draft.file?.name ?? draft.iso?.name;
  const nic = nicOf(inherited.devices)?.[1];
  const overridden = overriddenBy(draft, inherited);
  const isVm = draft.origin !== 'container';

  return (
    <Page
      title="Create instance"
      parent={{ title: 'Instances', to: '/instances' }}
      manual={isVm ? 'instances/virtual-machines' : 'start/first-server'}
    >
      {pools?.length === 0 && <NoPool />}
      <form className="with-aside" onSubmit={submit}>
        <fieldset className="stack" disabled={create.isBusy}>
          <Source draft={draft} onChange={onChange} pools={pools ?? []} />
          <Resources
            draft={draft}
            onChange={onChange}
            pools={pools ?? []}
            profiles={profiles.map(({ name }) => name)}
            inherited={inherited}
          />
          {draft.origin !== 'iso' && <CloudInit draft={draft} onChange={onChange} />}
        </fieldset>
        <div className="aside">
          <Card title="Summary">
            <Facts
              facts={{
                Type: typeName(request.type ?? ''),
                From: source ?? <span className="muted">Not chosen yet</span>,
                CPUs: draft.cpus || (inherited.config['limits.cpu'] ?? (isVm ? '1' : 'No limit')),
                Memory: sizeOf(draft.memory) || (inherited.config['limits.memory'] ?? (isVm ? '1GiB' : 'No limit')),
                Pool: poolOf(draft, inherited.devices),
                Network: draft.network || (nic?.['network'] ?? nic?.['parent'] ?? 'None'),
                Member: !isPlanned && server.environment.server_clustered && (target || 'Chosen by the cluster'),
              }}
            />
            {isPlanned && <PlacementReasons plan={plan} />}
            {overridden.length > 0 && <Notice tone="warning">It will not get these from its profiles: {overridden.join(', ')}.</Notice>}
            <Checkbox label="Start it" value={draft.start} onChange={(start) => onChange({ start })} />
            <Problem error={create.error} />
            <Button type="submit" tone="primary" isBusy={create.isBusy} disabled={source === undefined}>
              {draft.start ? 'Create and start' : 'Create'}
            </Button>
            <p className="hint" role="status">
              {create.isBusy && progress}
            </p>
            <EqualCommand
              command={commandsOf(draft, inherited.devices, project, uploadsIso && isPlanned ? (plan.data?.member ?? '') : unplanned)}
            />
          </Card>
        </div>
      </form>
    </Page>
  );
}

function NoPool(): ReactNode {
  const setUp = useMay()('server', 'can_edit') && <ButtonLink to="/setup">Set up the server</ButtonLink>;
  return (
    <Notice tone="warning" action={setUp}>
      This server has no storage pool yet, and every instance needs one.
    </Notice>
  );
}

function Source({ draft, onChange, pools }: Part & { readonly pools: readonly string[] }): ReactNode {
  const { environment } = useSession().server;
  const [suggested] = useSearchParameter('image');
  const { origin } = draft;
  // In a cluster, another member may run VMs.
  const lacksVms = !environment.server_clustered && !environment.driver.includes('qemu');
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
        onChange={(chosen) => onChange({ origin: chosen as Draft['origin'], image: undefined, file: undefined, iso: undefined })}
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
      {origin === 'iso' && <IsoPicker pools={pools} draft={draft} onChange={onChange} />}
      {origin === 'disk' && (
        <FileField
          label="Disk file"
          required
          hint="A cloud image, a disk (qcow2, raw, vmdk, vdi, vhd, vhdx) or an OVA. It stays on the server as an image."
          onChange={(file) => onChange({ file })}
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

function Resources({ draft, onChange, pools, profiles, inherited }: ResourcesProps): ReactNode {
  const networks = useApi<Network[]>(useProjectUrl()('/1.0/networks', { recursion: 1 })).data ?? [];
  const members = useMembers().filter(({ roles }) => !roles.includes('witness'));
  const groups = [...new Set(members.flatMap((member) => member.groups))].filter((group) => group !== 'default');
  const [root, nic] = [rootOf(inherited.devices)?.[1], nicOf(inherited.devices)?.[1]];
  const isVm = draft.origin !== 'container';
  const fromProfiles = (value: string | undefined) => ({ value: '', label: value ? `${value} (from the profile)` : 'None' });
  return (
    <Card title="Size and network">
      <div className="field-row">
        <TextField
          label="CPUs"
          value={draft.cpus}
          onChange={(cpus) => onChange({ cpus })}
          placeholder={inherited.config['limits.cpu'] ?? (isVm ? '1' : 'No limit')}
        />
        <TextField
          label="Memory in GiB"
          value={draft.memory}
          onChange={(memory) => onChange({ memory })}
          placeholder={inherited.config['limits.memory'] ?? (isVm ? '1' : 'No limit')}
        />
        <TextField
          label="Root disk in GiB"
          value={draft.diskSize}
          onChange={(diskSize) => onChange({ diskSize })}
          placeholder={root?.['size'] ?? (isVm ? '10' : 'No limit')}
        />
      </div>
      <div className="field-row">
        <Select
          label="Storage pool"
          value={draft.pool}
          onChange={(pool) => onChange({ pool })}
          options={[fromProfiles(root?.['pool']), ...pools]}
        />
        <Select
          label="Network"
          value={draft.network}
          onChange={(network) => onChange({ network })}
          options={[
            fromProfiles(nic?.['network'] ?? nic?.['parent']),
            ...networks.filter(({ managed }) => managed).map(({ name }) => name),
          ]}
        />
        {members.length > 0 && (
          <Select
            label="Member"
            value={(draft.origin === 'iso' && draft.iso?.location) || draft.target}
            disabled={draft.origin === 'iso' && Boolean(draft.iso?.location)}
            onChange={(target) => onChange({ target })}
            options={[
              { value: '', label: 'Automatic' },
              ...groups.map((group) => ({ value: `@${group}`, label: `Any in the group ${group}` })),
              ...members.map(({ server_name: value, status }) => ({
                value,
                label: status === 'Online' ? value : `${value} (${status})`,
                isDisabled: status !== 'Online',
              })),
            ]}
          />
        )}
      </div>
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

function CloudInit({ draft, onChange }: Part): ReactNode {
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

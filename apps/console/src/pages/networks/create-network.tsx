import { type ReactNode, useId, useState } from 'react';
import { MEMBER_NETWORK_KEYS } from '@incus/api/networks/network-types.js';
import type { Network } from '@incus/api/networks/network.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { path } from '@incus/client/calls.js';
import { useDrivers, useNetworkTypes } from '../../api/drivers.js';
import { useNavigate } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, Select, TextField } from '../../ui/fields.js';
import { Problem } from '../../ui/notice.js';
import { hasFeature, useOtherProject } from '../objects/inherited.js';
import { MemberFields, useServers } from '../objects/member-fields.js';
import { creationOf, type MemberValues } from '../objects/member-values.js';
import { ENCRYPTED_KEY, isRouted } from './network.js';
import { QuotasLeft } from '../../ui/quotas-left.js';

/** The server turns NAT on for a subnet that it picks, and leaves it off for one that the user picks. */
function subnetKeys(family: string, typed: string, hasNat: boolean): ConfigMap {
  const address = typed.trim();
  const isImplied = address === 'none' || hasNat === (address === '');
  return { [`${family}.address`]: address, [`${family}.nat`]: isImplied ? '' : String(hasNat) };
}

export function CreateNetwork(): ReactNode {
  const { project, projects, server } = useSession();
  const [inProject, navigate, list] = [useProjectUrl(), useNavigate(), useId()];
  const members = useServers().map(({ server_name }) => server_name);
  // Parents and uplinks are always those of the default project.
  const below =
    useApi<Network[]>(projects.includes('default') ? '/1.0/networks?recursion=1&project=default&x-without-users=true' : undefined).data ??
    [];
  const other = useOtherProject();
  const isOfProject = other !== undefined && hasFeature(other, 'networks');
  const [drivers, typeOf] = [useDrivers(), useNetworkTypes()];
  // Those that need no uplink come first.
  const types = (drivers.data?.network ?? [])
    .filter((one) => one.in_projects || !isOfProject)
    .toSorted((a, b) => Number(b.routed_by === 'host') - Number(a.routed_by === 'host'));
  const [form, setForm] = useState({ name: '', description: '', type: '', ipv4: '', ipv6: '', uplink: '', vlan: '' });
  const [hasNat, setNat] = useState(true);
  const [isEncrypted, setEncrypted] = useState(true);
  const [parent, setParent] = useState<MemberValues>({ all: {} });
  const field = (key: keyof typeof form) => ({ value: form[key], onChange: (value: string) => setForm({ ...form, [key]: value }) });

  const info = types.find((one) => one.name === form.type) ?? types[0];
  const [name, type] = [form.name.trim(), info?.name ?? ''];
  const [hasSubnets, hasUplink] = [isRouted(info), info?.routed_by === 'uplink'];
  const subnets = { ...subnetKeys('ipv4', form.ipv4, hasNat), ...subnetKeys('ipv6', form.ipv6, hasNat) };
  const values = hasSubnets
    ? { all: { network: hasUplink ? form.uplink.trim() : '', [ENCRYPTED_KEY]: info?.tunnels && !isEncrypted ? 'false' : '', ...subnets } }
    : { ...parent, all: { ...parent.all, vlan: form.vlan.trim() } };
  const { body, words } = creationOf(values, members, MEMBER_NETWORK_KEYS);
  const suggested = below.filter((one) => (hasUplink ? typeOf(one)?.can_be_uplink : !one.managed && one.type !== 'loopback'));
  return (
    <FormDialog
      title="Create a network"
      submitLabel="Create"
      isIncomplete={info === undefined || (server.environment.server_clustered && members.length === 0)}
      command={incus(
        'network',
        'create',
        name || 'NAME',
        type !== 'bridge' && flag('type', type),
        words,
        flag('description', form.description),
        projectFlag(project),
      )}
      onSubmit={async () => {
        await request('POST', inProject('/1.0/networks'), { name, type, description: form.description, ...body });
        navigate(path`/networks/${name}`);
      }}
    >
      <QuotasLeft resources={['networks']} />
      <TextField label="Name" {...field('name')} required autoFocus />
      <TextField label="Description" {...field('description')} />
      <Select
        label="Type"
        {...field('type')}
        value={type}
        options={types.map((one) => ({ value: one.name, label: one.label }))}
        hint={info?.summary}
      />
      <Problem error={drivers.error} />
      {hasUplink && (
        <TextField label="Uplink" {...field('uplink')} list={list} hint="A bridge or physical network with ipv4.ovn.ranges, or none." />
      )}
      {hasSubnets ? (
        <>
          <div className="field-row">
            <TextField label="IPv4 gateway" {...field('ipv4')} placeholder="Automatic" hint="Such as 10.20.0.1/24, or none." />
            <TextField label="IPv6 gateway" {...field('ipv6')} placeholder="Automatic" hint="Such as fd42::1/64, or none." />
          </div>
          <Checkbox label="NAT" hint="Without it, your router needs a route to these subnets." value={hasNat} onChange={setNat} />
          {info?.tunnels && (
            <Checkbox
              label="Encrypt the traffic between members"
              hint="With WireGuard. Without it, their LAN must be trusted."
              value={isEncrypted}
              onChange={setEncrypted}
            />
          )}
        </>
      ) : (
        info && (
          <>
            <MemberFields
              fields={[{ key: 'parent', label: 'Host interface', required: true, list }]}
              hint="Such as eth1."
              value={parent}
              onChange={setParent}
            />
            <TextField label="VLAN" {...field('vlan')} placeholder="None" inputMode="numeric" />
          </>
        )
      )}
      <datalist id={list}>
        {suggested.map((one) => (
          <option key={one.name} value={one.name} />
        ))}
      </datalist>
    </FormDialog>
  );
}

import { type ReactNode, useState } from 'react';
import type { Profile } from '@incus/api/projects/profile.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useNavigate } from '../../api/location.js';
import { notify } from '../../api/notifications.js';
import { useApi } from '../../api/queries.js';
import { request, update } from '../../api/requests.js';
import { assignments, flag, incus } from '../../text/commands.js';
import { messageOf, sentenceOf } from '../../text/format.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, TextField } from '../../ui/fields.js';
import { nicOf, rootOf } from '../instances/create/draft.js';
import { type Feature, FEATURES } from '../objects/inherited.js';

/** What the server gives a new project unless the request says otherwise. */
const INITIAL: Readonly<Record<Feature, boolean>> = {
  images: true,
  profiles: true,
  'storage.volumes': true,
  networks: false,
  'networks.zones': false,
};
const ALL = Object.keys(INITIAL) as Feature[];

const defaultProfileUrl = (project: string): string => appendQuery('/1.0/profiles/default', { project });

export function CreateProject(): ReactNode {
  const navigate = useNavigate();
  const model = useApi<Profile>(defaultProfileUrl('default')).data?.devices ?? {};
  const [typed, setName] = useState('');
  const [description, setDescription] = useState('');
  const [features, setFeatures] = useState(INITIAL);
  const [copies, setCopies] = useState(true);
  const name = typed.trim();
  const config = Object.fromEntries(
    ALL.filter((one) => features[one] !== INITIAL[one]).map((one) => [`features.${one}`, String(features[one])]),
  );
  // A project with its own networks cannot use the network of that NIC.
  const offered = features.profiles
    ? [rootOf(model), features.networks ? undefined : nicOf(model)].filter((entry) => entry !== undefined)
    : [];
  const devices = copies ? offered : [];
  const create = async (): Promise<void> => {
    await request('POST', '/1.0/projects', { name, description, config });
    // The project exists now, so the form must not be sent again.
    if (devices.length > 0)
      await update<Profile>(defaultProfileUrl(name), (profile) => ({ ...profile, devices: Object.fromEntries(devices) })).catch((error) =>
        notify(`${name} was created, but its profile default has no devices: ${messageOf(error)}`, 'warning'),
      );
    navigate(path`/projects/${name}`);
  };
  return (
    <FormDialog
      title="Create a project"
      submitLabel="Create"
      command={[
        incus(
          'project',
          'create',
          name || 'NAME',
          assignments(config).flatMap((one) => ['-c', one]),
          flag('description', description),
        ),
        ...devices.map(([device, { type, ...options }]) =>
          incus('profile', 'device', 'add', 'default', device, type, assignments(options), flag('project', name || 'NAME')),
        ),
      ]}
      onSubmit={create}
    >
      <TextField label="Name" value={typed} onChange={setName} required autoFocus />
      <TextField label="Description" value={description} onChange={setDescription} />
      <fieldset className="field">
        <legend>It has its own</legend>
        {ALL.map((feature) => (
          <Checkbox
            key={feature}
            label={`${sentenceOf(FEATURES[feature])}${feature === 'networks' ? ' (mesh or OVN)' : ''}`}
            value={features[feature]}
            onChange={(isOn) => setFeatures({ ...features, [feature]: isOn })}
          />
        ))}
        <p className="hint">It shares the rest with the project default. You can change this only while it is empty.</p>
      </fieldset>
      {offered.length > 0 && (
        <Checkbox
          label={`Copy the ${offered.map(([, { type }]) => (type === 'nic' ? 'NIC' : 'root disk')).join(' and ')} of the default profile`}
          hint="Otherwise its profile starts empty."
          value={copies}
          onChange={setCopies}
        />
      )}
    </FormDialog>
  );
}

import type { ReactNode } from 'react';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import { useSession } from '../../api/session.js';
import { projectFlag, type Word } from '../../text/commands.js';
import { sentenceOf } from '../../text/format.js';
import { Select, TextField } from '../../ui/fields.js';

export const ROLES: Readonly<Record<string, string>> = {
  viewer: 'Looks at everything except files and consoles.',
  user: 'Also uses terminals, consoles and files.',
  operator: 'Also creates, changes and deletes instances, volumes, images, profiles and networks.',
  manager: 'Also changes projects and their limits; on the server, pools too.',
  admin: 'Everything. On the server, also its settings and who has access.',
};

const TYPES: Readonly<Record<string, string>> = {
  server: 'the whole server',
  project: 'project',
  instance: 'instance',
  image: 'image',
  network: 'network',
  network_acl: 'ACL',
  network_zone: 'network zone',
  profile: 'profile',
  storage_volume: 'volume',
  storage_pool: 'pool',
};
const NAME_HINTS: Readonly<Record<string, string>> = { image: 'Its fingerprint.', storage_volume: 'As POOL/NAME.' };

export const FIRST_ROLE: AuthRole = { role: 'viewer', type: 'server', project: '', name: '' };

const isInProject = (type: string): boolean => !['server', 'project', 'storage_pool'].includes(type);

/** Such as `instance web in shop`. */
export const objectText = ({ type, project, name }: AuthRole): string =>
  [TYPES[type] ?? type, name, isInProject(type) && `in ${project}`].filter(Boolean).join(' ');

export const roleText = (role: AuthRole): string => `${role.role} of ${objectText(role)}`;

export const isSameRole = (a: AuthRole, b: AuthRole): boolean =>
  a.role === b.role && a.type === b.type && a.project === b.project && a.name === b.name;

/** As the CLI names the object of a role. */
export const objectArgument = ({ type, name }: AuthRole): string => (type === 'server' ? type : `${type}/${name}`);
export const projectArgument = ({ type, project }: AuthRole): Word => isInProject(type) && projectFlag(project);

export function RoleFields({ value, onChange }: { readonly value: AuthRole; readonly onChange: (role: AuthRole) => void }): ReactNode {
  const { project: current, projects } = useSession();
  const { role, type, project, name } = value;
  const place = (newType: string, newProject: string): void => {
    const hasProject = newType === 'project' || isInProject(newType);
    const newName = newType === 'project' ? newProject : newType === type ? name : '';
    onChange({ role, type: newType, project: hasProject ? newProject : '', name: newName });
  };
  // A manager can lift the restrictions of a project.
  const isUnbounded = type === 'server' || (type === 'project' && role !== 'operator');
  const rootWarning = ` ${isUnbounded ? 'This' : 'Unless the project is restricted, this'} allows becoming root of the server.`;
  return (
    <>
      <Select
        label="Role"
        options={Object.keys(ROLES)}
        value={role}
        onChange={(next) => onChange({ ...value, role: next })}
        hint={`${ROLES[role]}${['viewer', 'user'].includes(role) ? '' : rootWarning}`}
      />
      <div className="field-row">
        <Select
          label="On"
          options={Object.entries(TYPES).map(([option, label]) => ({
            value: option,
            label: option === 'server' ? sentenceOf(label) : `One ${label}`,
          }))}
          value={type}
          onChange={(next) => place(next, project || current)}
        />
        {project !== '' && <Select label="Project" options={projects} value={project} onChange={(next) => place(type, next)} />}
      </div>
      {type !== 'server' && type !== 'project' && (
        <TextField
          label={`Name of the ${TYPES[type]}`}
          hint={NAME_HINTS[type]}
          value={name}
          onChange={(next) => onChange({ ...value, name: next.trim() })}
          required
        />
      )}
    </>
  );
}

import type { ReactNode } from 'react';
import { useApi } from '../../../api/queries.js';
import { useProjectUrl } from '../../../api/session.js';
import { ObjectEditor } from '../../../editor/object-editor.js';
import { projectFlag } from '../../../text/commands.js';
import { entityOf } from '../../../text/entities.js';
import { Checkboxes } from '../../../ui/fields.js';
import { instanceUrl } from '../power.js';
import type { TabProps } from './tab.js';
import { inheritedOf } from './instance-keys.js';

const WRITABLE = ['description', 'architecture', 'profiles', 'config', 'devices', 'ephemeral', 'stateful'];

export function ConfigurationTab({ instance, may }: TabProps): ReactNode {
  const { name, project } = instance;
  const profiles = (useApi<string[]>(useProjectUrl()('/1.0/profiles')).data ?? []).map((url) => entityOf(url).name);
  const isReadOnly = !may('instance', 'can_edit');
  return (
    <ObjectEditor
      url={instanceUrl(instance)}
      name={name}
      writable={WRITABLE}
      keys={{ entity: 'instance', instanceType: instance.type }}
      featured={['limits.cpu', 'limits.memory', 'boot.autostart']}
      inherited={inheritedOf(instance)}
      command={(verb) => ['config', verb, name, projectFlag(project)]}
      isReadOnly={isReadOnly}
    >
      {(draft, change) => {
        const chosen = draft['profiles'] as string[];
        return (
          !isReadOnly && (
            <Checkboxes
              label="Profiles"
              options={[...new Set([...profiles, ...chosen])]}
              value={chosen}
              onChange={(value) => change({ profiles: value })}
              hint={chosen.length > 1 && `Later ones override earlier ones: ${chosen.join(', ')}`}
            />
          )
        );
      }}
    </ObjectEditor>
  );
}

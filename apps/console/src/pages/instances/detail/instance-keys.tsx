import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { KeysDialog, type KeysDialogProps } from '../../../editor/key-fields.js';
import { projectFlag } from '../../../text/commands.js';
import { instanceUrl } from '../power.js';

/** The keys that only its profiles set. */
export const inheritedOf = ({ config, expanded_config: expanded = {} }: Instance): ConfigMap =>
  Object.fromEntries(Object.entries(expanded).filter(([key]) => !Object.hasOwn(config, key)));

interface InstanceKeysProps extends Pick<KeysDialogProps, 'title' | 'children'> {
  readonly instance: Instance;
  /** The keys to show, each with its hint. */
  readonly hints: ConfigMap;
}

export const InstanceKeysDialog = ({ instance, ...dialog }: InstanceKeysProps): ReactNode => (
  <KeysDialog
    {...dialog}
    url={instanceUrl(instance)}
    source={{ entity: 'instance', instanceType: instance.type }}
    names={Object.keys(dialog.hints)}
    config={instance.config}
    inherited={inheritedOf(instance)}
    isRunning={instance.status !== 'Stopped'}
    command={['config', 'set', projectFlag(instance.project), instance.name]}
  />
);

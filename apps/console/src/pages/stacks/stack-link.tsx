import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { type Stack, STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { useApi } from '../../api/queries.js';
import { Link } from '../../ui/link.js';
import { stackPage, stackUrl } from './stacks.js';

/** The stack that its mark names. A mark is `PROJECT/SET URL`. */
function markedStack({ project, config }: Instance): string | undefined {
  const [set = ''] = (config[APPLY_KEYS.set] ?? '').split(' ');
  const prefix = `${project}/${STACK_SET_PREFIX}`;
  return set.startsWith(prefix) ? set.slice(prefix.length) : undefined;
}

/** Names the stack of a service. A copy has the mark of its source, so the stack must list the instance. */
export function StackLink({ instance }: { readonly instance: Instance }): ReactNode {
  const name = markedStack(instance);
  const stack = useApi<Stack>(name ? stackUrl({ name, project: instance.project }) : undefined).data;
  const service = stack?.services.find((one) => one.instance === instance.name);
  if (stack === undefined || service === undefined) return null;
  return (
    <p className="muted">
      Service {service.name} of the stack <Link to={stackPage(stack)}>{stack.name}</Link>
    </p>
  );
}

import { ScriptError } from '@incus/scheduler/starlark/script-error.js';
import { Scriptlet } from '@incus/scheduler/starlark/scriptlet.js';
import { List, quoted, textOf, Tuple, type Value } from '@incus/scheduler/starlark/values.js';
import type { Log } from '../../log.js';

const LEVELS = { log_info: 'info', log_warn: 'warn', log_error: 'error' } as const;
const OPTIONAL = { get_instance_access: ['project_name', 'instance_name'], get_project_access: ['project_name'] } as const;

/** @throws ScriptError */
function compile(source: string): Scriptlet {
  const scriptlet = Scriptlet.compile(source, Object.keys(LEVELS));
  scriptlet.requireFunction('authorize', ['details', 'object', 'entitlement']);
  for (const [name, parameters] of Object.entries(OPTIONAL)) if (scriptlet.defines(name)) scriptlet.requireFunction(name, parameters);
  return scriptlet;
}

/** @returns Why the source is no valid authorization scriptlet; undefined if it is one. */
export function authorizationScriptletError(source: string): string | undefined {
  try {
    compile(source);
    return undefined;
  } catch (error) {
    if (error instanceof ScriptError) return error.message;
    throw error;
  }
}

/** The functions of `authorization.scriptlet`. Each throws ScriptError when it fails, also if a stored source does not compile. */
export class AuthorizationScriptlet {
  private compiled: Scriptlet | undefined;

  constructor(
    readonly source: string,
    private readonly log: Log,
  ) {}

  authorize(details: Value, object: string, entitlement: string): boolean {
    const result = this.call('authorize', { details, object, entitlement });
    if (typeof result !== 'boolean') throw unexpected(result);
    return result;
  }

  /** The users with access to a project, or to one of its instances. Empty if the scriptlet does not define the function. */
  usersOf(project: string, instance?: string): string[] {
    const name = instance === undefined ? 'get_project_access' : 'get_instance_access';
    if (!this.program().defines(name)) return [];
    const result = this.call(name, { project_name: project, ...(instance === undefined ? {} : { instance_name: instance }) });
    if (!(result instanceof List || result instanceof Tuple) || result.items.some((item) => typeof item !== 'string'))
      throw unexpected(result);
    return result.items.map(textOf);
  }

  private program(): Scriptlet {
    this.compiled ??= compile(this.source);
    return this.compiled;
  }

  private call(name: string, named: Readonly<Record<string, Value>>): Value {
    const work = this.program().call(name, new Map(Object.entries(named)));
    for (let step = work.next(); ; step = work.next(null)) {
      if (step.done === true) return step.value;
      this.log[LEVELS[step.value.name as keyof typeof LEVELS]](`Authorization scriptlet: ${step.value.args.map(textOf).join('')}`);
    }
  }
}

const unexpected = (value: Value): ScriptError => new ScriptError(`Failed with unexpected return value: ${quoted(value)}`);

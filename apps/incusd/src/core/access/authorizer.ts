import type { Caller } from './caller.js';
import { type Authorizer, EitherOf, ProjectsOnly, UNLIMITED } from './engines.js';
import { type Entitlement, type ObjectRef, projectObject } from './entitlements.js';

/** The rights of a caller's identity. A scriptlet may allow less: use {@link may} and {@link demand} for decisions. */
export const authorizerOf = ({ identity }: Pick<Caller, 'identity'>): Authorizer => {
  if (identity.kind === 'anonymous' || identity.kind === 'unix') return UNLIMITED; // strangers are turned away before
  const { projects, roles } = identity;
  if (projects === undefined) return roles?.authorizer ?? UNLIMITED;
  const limited = new ProjectsOnly(projects);
  return roles === undefined ? limited : new EitherOf(limited, roles.authorizer);
};

export const isUnlimited = (caller: Caller): boolean => authorizerOf(caller) === UNLIMITED && caller.scriptlet === undefined;

export const may = (caller: Caller, entitlement: Entitlement, object: ObjectRef): boolean =>
  authorizerOf(caller).allows(entitlement, object) && (caller.scriptlet?.allows(entitlement, object) ?? true);

/** @throws Fault `forbidden` */
export function demand(caller: Caller, entitlement: Entitlement, object: ObjectRef): void {
  for (const authorizer of [authorizerOf(caller), caller.scriptlet ?? UNLIMITED])
    if (!authorizer.allows(entitlement, object)) throw authorizer.refusal(entitlement, object);
}

/** For projects that a request names in its body: path and query have been judged already. @throws Fault `forbidden` */
export const demandInProject = (caller: Caller, entitlement: Entitlement, project: string): void =>
  demand(caller, entitlement, projectObject(project));

import { Controller, Get, Inject } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import type { AuthCheck, AuthSelf } from '@incus/api/access/auth-group.js';
import { quote } from '@incus/api/values/go-text.js';
import { authorizerOf } from '../core/access/authorizer.js';
import type { Caller } from '../core/access/caller.js';
import { type Entitlement, MODEL, type ObjectRef, type ObjectType, projectObject, SERVER } from '../core/access/entitlements.js';
import { OpenFgaAuthorizer } from '../core/access/openfga/openfga-authorizer.js';
import { TrustStore } from '../core/access/trust.js';
import { type Reply, sync } from '../core/http/reply.js';
import { CallerOf, HttpRequest, QueryOf, queryOf } from '../core/http/request.js';
import { AuthGroupsService } from './groups/groups.service.js';
import { type Logins, LoginsOf } from './logins.js';
import { entitlementsOf } from './self-entitlements.js';

/** Tells callers who they are, what they may do, and why not. It reveals nothing about other people or about which objects exist. */
@Controller('1.0/x-auth/self')
export class SelfController {
  constructor(
    @Inject(AuthGroupsService) private readonly groups: AuthGroupsService,
    @LoginsOf private readonly logins: Logins,
    @TrustStore private readonly trust: TrustStore,
  ) {}

  /** With `?entitlement=can_exec&object=instance/NAME`, it also checks that one right. */
  @Get()
  async self(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest): Promise<Reply> {
    const self = await this.groups.self(caller);
    const query = queryOf(request);
    const entitlement = query.get('entitlement');
    const login = this.logins.loginOf(request.raw);
    const notes = [
      ...(login === undefined ? [] : [...login.notes, ...notesOnRights(caller, self)]),
      ...(caller.scriptlet === undefined ? [] : ['An authorization scriptlet also applies, and may deny what these roles allow']),
    ];
    return sync({
      ...self,
      ...(login && { claims: login.claims, issuer_groups: [...login.groups] }),
      ...(notes.length === 0 ? {} : { notes }),
      ...(entitlement === null ? {} : { check: await check(caller, entitlement, objectOf(query.get('object') ?? '', caller.project)) }),
    } satisfies AuthSelf);
  }

  @Get('entitlements')
  async entitlements(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    const text = query.get('object') ?? '';
    const object = text === '' ? undefined : objectOf(text, caller.project);
    return sync(await entitlementsOf(caller, object, (project, feature) => this.trust.effectiveProject(project, feature)));
  }
}

function notesOnRights(caller: Caller, { id, groups, roles }: AuthSelf): string[] {
  const authorizer = authorizerOf(caller);
  if (authorizer instanceof OpenFgaAuthorizer)
    return [`OpenFGA decides, by the tuples of ${quote(authorizer.user)}. Permissions on single objects are not listed here`];
  if (roles.length > 0) return [];
  if (groups.length > 0) return ['None of your groups has a role. An administrator gives one with: incus auth role add GROUP ROLE OBJECT'];
  return [
    `No group has you or one of your groups at the issuer as a member. An administrator adds you with: incus auth identity add GROUP ${id}`,
  ];
}

/** @param text As `incus auth role add` takes it. @throws Fault `invalid` */
function objectOf(text: string, project: string): ObjectRef {
  const [first = '', ...rest] = text.split('/');
  if (!Object.hasOwn(MODEL, first)) throw invalid(`Invalid object type ${quote(first)}. Use one of ${Object.keys(MODEL).join(', ')}`);
  const [type, name] = [first as ObjectType, rest.join('/')];
  if (type === 'server') return SERVER;
  if (type === 'project') return projectObject(name || project);
  if (type === 'certificate' || type === 'storage_pool' || type === 'network_integration') return { type, project: '', name };
  return { type, project, name: type === 'storage_volume' && rest.length === 2 ? rest.join('/custom/') : name };
}

/** @throws Fault `invalid` for an entitlement that the type does not have */
async function check(caller: Caller, name: string, object: ObjectRef): Promise<AuthCheck> {
  const known = Object.keys(MODEL[object.type]);
  if (!known.includes(name)) throw invalid(`The type ${object.type} has no entitlement ${quote(name)}. Use one of ${known.join(', ')}`);
  const entitlement = name as Entitlement;
  const authorizer = authorizerOf(caller);
  if (authorizer instanceof OpenFgaAuthorizer) await authorizer.load([`${entitlement} ${object.type}`]);
  // Both reasons are given: a new role does not help while the scriptlet refuses too.
  const reasons = [authorizer, caller.scriptlet].flatMap((engine) =>
    engine?.allows(entitlement, object) === false ? [engine.refusal(entitlement, object).message] : [],
  );
  return { allowed: reasons.length === 0, reason: reasons.join('. ') };
}

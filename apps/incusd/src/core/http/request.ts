import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import { decode } from '@incus/api/values/decode.js';
import type { z } from 'zod';
import { isTrue } from '@incus/api/values/go-text.js';
import { requireBody } from './body.js';
import type { Caller } from '../access/caller.js';
import type { ObjectIds } from '@incus/api/values/object-ids.js';

declare module 'fastify' {
  interface FastifyRequest {
    caller: Caller;
    /** Set if the client wants the IDs of the objects in the reply. */
    idsOf?: (metadata: unknown) => ObjectIds;
  }
  interface FastifyContextConfig {
    /** `stream`: the controller reads the body itself, of whatever size. Default: JSON of at most 8 MiB. */
    body?: 'stream';
    /** The route answers callers we do not know; what they see is the controller's business. */
    anonymous?: boolean;
    /**
     * Links on other sites may lead here: there is nothing to do or to read that is not for everybody. Browsers may render the reply,
     * so it must not contain anything of a tenant or guest.
     */
    linked?: boolean;
    /** A POST that only computes its answer: it gets no audit record. */
    changesNothing?: boolean;
  }
}

const requestOf = (context: ExecutionContext): FastifyRequest => context.switchToHttp().getRequest<FastifyRequest>();

/** Who asks. */
export const CallerOf: ParameterDecorator = createParamDecorator(
  (_: unknown, context: ExecutionContext): Caller => requestOf(context).caller,
)();

/** The request body, decoded by a schema of `libs/api`. */
export const Json = (schema: z.ZodType): ParameterDecorator => jsonBody({ wanted: schema });

/** Wrapped because Nest takes anything with a method `transform` for a pipe and anything with a `schema` for its own option. */
const jsonBody = createParamDecorator((data: { readonly wanted: z.ZodType }, context: ExecutionContext): unknown =>
  decode(data.wanted, requireBody(requestOf(context).body)),
);

/** Path parameter. Names with slashes arrive escaped and are decoded once. */
export const PathName = createParamDecorator((name: string, context: ExecutionContext): string => pathName(context, name));

/** All of them at once. */
export const PathNames: ParameterDecorator = createParamDecorator((_: unknown, context: ExecutionContext): Record<string, string> => {
  const names = Object.keys(requestOf(context).params as object);
  return Object.fromEntries(names.map((name) => [name, pathName(context, name)]));
})();

/** @throws Fault `invalid` when it is empty. */
export function pathName(context: ExecutionContext, name: string): string {
  const value = (requestOf(context).params as Record<string, string | undefined>)[name];
  if (value === undefined || value === '') throw invalid(`Missing ${name}`);
  return value;
}

export interface ListQuery {
  readonly recursion: number;
  readonly filter: string;
}

/** `recursion` and `filter` of a list. */
export const ListQueryOf: ParameterDecorator = createParamDecorator((_: unknown, context: ExecutionContext): ListQuery => {
  const query = queryOf(requestOf(context));
  return { recursion: recursionOf(query.get('recursion')), filter: query.get('filter') ?? '' };
})();

export const QueryOf: ParameterDecorator = createParamDecorator(
  (_: unknown, context: ExecutionContext): URLSearchParams => queryOf(requestOf(context)),
)();

export const HttpRequest: ParameterDecorator = createParamDecorator(
  (_: unknown, context: ExecutionContext): FastifyRequest => requestOf(context),
)();

export function queryOf(request: { readonly url: string }): URLSearchParams {
  const at = request.url.indexOf('?');
  return new URLSearchParams(at < 0 ? '' : request.url.slice(at + 1));
}

/** Incus reads a recursion it cannot parse as 0, and whatever is not 0 as a wish for objects. */
function recursionOf(text: string | null): number {
  const value = Number(text ?? '');
  if (!Number.isInteger(value)) return 0;
  return value < 0 ? 1 : value;
}

/** Some lists take either one project or all of them, and say so even where both would mean the same. @throws Fault `invalid` */
export function refuseProjectOfAll(query: URLSearchParams): void {
  if (isTrue(query.get('all-projects')) && (query.get('project') ?? '') !== '')
    throw invalid('Cannot specify a project when requesting all projects');
}

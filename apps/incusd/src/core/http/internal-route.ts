import { createParamDecorator, type ExecutionContext, RequestMapping, RequestMethod } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import { decode } from '@incus/api/values/decode.js';
import type { FastifyRequest } from 'fastify';
import { type CallName, INTERNAL_CALLS, type ReplyKindOf, type ReplyOf, type RequestOf } from '../member/internal-calls.js';
import { requireBody } from './body.js';
import type { AcceptedReply, Reply, SyncReply } from './reply.js';

/** What the handler of an internal call returns. */
export type AnswerTo<Name extends CallName> = {
  readonly json: SyncReply<ReplyOf<Name>>;
  readonly operation: AcceptedReply;
  readonly stream: Reply;
}[ReplyKindOf<Name>];

/** Its first parameter is the request, if the call has one. Others need decorators as in every controller. */
type HandlerOf<Name extends CallName> = (
  ...parameters: RequestOf<Name> extends undefined ? never[] : [RequestOf<Name>, ...never[]]
) => AnswerTo<Name> | Promise<AnswerTo<Name>>;

const Request = createParamDecorator((name: CallName, context: ExecutionContext): unknown => {
  const { body, params } = context.switchToHttp().getRequest<FastifyRequest>();
  const call: { readonly path: string; readonly request?: Parameters<typeof decode>[0] } = INTERNAL_CALLS[name];
  if (call.request === undefined) return undefined;
  return decode(call.request, call.path.includes(':') ? params : requireBody(body));
});

/** The handler of an internal call, for a controller without a path. A handler of other types does not compile. */
export const Serves =
  <Name extends CallName>(name: Name) =>
  <Handler extends HandlerOf<Name>>(target: object, key: string | symbol, descriptor: TypedPropertyDescriptor<Handler>): void => {
    const call = INTERNAL_CALLS[name];
    RequestMapping({ path: call.path, method: RequestMethod[call.method] })(target, key, descriptor);
    if ('isForStrangers' in call) RouteConfig({ anonymous: true })(target, key, descriptor);
    if ('request' in call) Request(name)(target, key, 0);
  };

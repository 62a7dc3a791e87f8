import { Controller, Delete, Get, Inject, Patch, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { decode } from '@incus/api/values/decode.js';
import type { InstanceNVRAMPatch, InstanceNVRAMVariable } from '@incus/api/instances/nvram.js';
import { InstanceNVRAMPatchSchema, InstanceNVRAMVariablePutSchema } from '@incus/api/instances/nvram.schema.js';
import { requireGuid } from '@incus/api/instances/uefi-guids.js';
import { notFound } from '@incus/base/fault.js';
import { variableKey } from '@incus/drivers/instance/capabilities/nvram.js';
import type { UefiVariable } from '@incus/drivers/instance/spec/uefi-variable.js';
import { type Caller, link } from '../../core/access/caller.js';
import { readAll, readJson } from '../../core/http/body.js';
import { checkIfMatch, created, raw, type Reply, sync } from '../../core/http/reply.js';
import { keepBody } from '../../core/http/repeated-requests.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, PathNames } from '../../core/http/request.js';
import { wellFormed } from '@incus/drivers/instance/uefi/binary.js';
import { NvramService } from './nvram.service.js';
import {
  etagOf,
  headersOf,
  renderVariable,
  variableFromBytes,
  variableFromJson,
  type VariableName,
} from '@incus/drivers/instance/uefi/variable-render.js';

const BYTES = 'application/octet-stream';

interface VariablePath extends VariableName {
  readonly instance: string;
}

const nameIn = ({ guid, name }: VariableName): VariableName => ({ guid: requireGuid(guid), name });

const urlOf = ({ project }: Caller, instance: string, ...below: string[]): string =>
  link(project, 'instances', instance, 'nvram', ...below.map(wellFormed));

/** The variables of one GUID: their URLs, or their values by name. */
const listed = (
  caller: Caller,
  instance: string,
  variables: readonly UefiVariable[],
  withValues: boolean,
): Record<string, InstanceNVRAMVariable> | string[] =>
  withValues
    ? Object.fromEntries(variables.map((variable) => [variable.name, renderVariable(variable)]))
    : variables.map(({ guid, name }) => urlOf(caller, instance, guid, name)).sort();

@Controller('1.0/instances/:instance/nvram')
export class NvramController {
  constructor(@Inject(NvramService) private readonly nvram: NvramService) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('instance') instance: string, @ListQueryOf { recursion }: ListQuery): Promise<Reply> {
    const variables = await this.nvram.list(caller, instance);
    const byGuid = new Map(variables.map(({ guid }): [string, UefiVariable[]] => [guid, []]));
    for (const variable of variables) byGuid.get(variable.guid)?.push(variable);
    if (recursion === 0) return sync([...byGuid.keys()].sort().map((guid) => urlOf(caller, instance, guid)));
    return sync(Object.fromEntries([...byGuid].map(([guid, group]) => [guid, listed(caller, instance, group, recursion > 1)])));
  }

  @Patch()
  async patch(
    @CallerOf caller: Caller,
    @PathName('instance') instance: string,
    @Json(InstanceNVRAMPatchSchema) patch: InstanceNVRAMPatch,
  ): Promise<Reply> {
    const changes = Object.entries(patch).flatMap(([guid, puts]) =>
      Object.entries(puts).map(([name, put]) => ({ named: nameIn({ guid, name }), put })),
    );
    await this.nvram.change(caller, instance, (variables) => {
      for (const { named, put } of changes)
        if (put === null) variables.delete(variableKey(named));
        else variables.set(variableKey(named), variableFromJson(named, put));
    });
    return sync();
  }

  @Get(':guid')
  async listOfGuid(@CallerOf caller: Caller, @PathNames path: Omit<VariablePath, 'name'>, @ListQueryOf query: ListQuery): Promise<Reply> {
    const guid = requireGuid(path.guid);
    const variables = (await this.nvram.list(caller, path.instance)).filter((variable) => variable.guid === guid);
    if (variables.length === 0) throw notFound('GUID not found');
    return sync(listed(caller, path.instance, variables, query.recursion > 0));
  }

  @Get(':guid/:name')
  async get(@CallerOf caller: Caller, @PathNames path: VariablePath, @HttpRequest request: FastifyRequest): Promise<Reply> {
    const key = variableKey(nameIn(path));
    const variable = (await this.nvram.list(caller, path.instance)).find((one) => variableKey(one) === key);
    if (variable === undefined) throw notFound('Variable not found');
    if (request.headers.accept === BYTES) return raw({ body: variable.value, contentType: BYTES, headers: headersOf(variable) });
    return sync(renderVariable(variable), etagOf(variable));
  }

  @Put(':guid/:name')
  @RouteConfig({ body: 'stream' })
  async put(@CallerOf caller: Caller, @PathNames path: VariablePath, @HttpRequest request: FastifyRequest): Promise<Reply> {
    const variable =
      request.headers['content-type'] === BYTES
        ? variableFromBytes(nameIn(path), keepBody(request, await readAll((request.body ?? []) as AsyncIterable<Buffer>)), request.headers)
        : variableFromJson(nameIn(path), decode(InstanceNVRAMVariablePutSchema, await readJson(request)));
    const isNew = await this.nvram.change(caller, path.instance, (variables) => {
      const before = variables.get(variableKey(variable));
      if (before !== undefined) checkIfMatch(request, etagOf(before));
      variables.set(variableKey(variable), variable);
      return before === undefined && variable.value.length > 0;
    });
    return isNew ? created(urlOf(caller, path.instance, variable.guid, variable.name)) : sync();
  }

  @Delete(':guid/:name')
  async remove(@CallerOf caller: Caller, @PathNames path: VariablePath): Promise<Reply> {
    await this.nvram.change(caller, path.instance, (variables) => {
      if (!variables.delete(variableKey(nameIn(path)))) throw notFound('Variable not found');
    });
    return sync();
  }
}

import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type {
  NetworkZonePut,
  NetworkZoneRecord,
  NetworkZoneRecordPut,
  NetworkZoneRecordsPost,
  NetworkZonesPost,
} from '@incus/api/networks/network-zone.js';
import {
  NetworkZonePutPatchSchema,
  NetworkZonePutSchema,
  NetworkZoneRecordPutPatchSchema,
  NetworkZoneRecordPutSchema,
  NetworkZoneRecordsPostSchema,
  NetworkZonesPostSchema,
} from '@incus/api/networks/network-zone.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { NetworkZonesService, zoneEtag, zoneRecordEtag } from './network-zones.service.js';

/** Incus leaves the project out of the links in lists. */
const urlOf = (...segments: readonly string[]): string => link(DEFAULT_PROJECT, 'network-zones', ...segments);

/** A record without entries shows an empty list. Only its ETag treats that as null. */
const shown = (record: NetworkZoneRecord): NetworkZoneRecord => ({ ...record, entries: record.entries ?? [] });

@Controller('1.0/network-zones')
export class NetworkZonesController {
  constructor(@Inject(NetworkZonesService) private readonly zones: NetworkZonesService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.zones.list(caller), query, (zone) => urlOf(zone.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(NetworkZonesPostSchema) post: NetworkZonesPost): Promise<Reply> {
    const { project } = await this.zones.create(caller, post);
    return created(link(project, 'network-zones', post.name));
  }

  @Get(':zone')
  async get(@CallerOf caller: Caller, @PathName('zone') name: string): Promise<Reply> {
    const zone = await this.zones.get(caller, name);
    return sync(zone, zoneEtag(zone));
  }

  @Put(':zone')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('zone') name: string,
    @Json(NetworkZonePutSchema) put: NetworkZonePut,
  ): Promise<Reply> {
    await this.zones.update(caller, name, (current) => {
      checkIfMatch(request, zoneEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':zone')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('zone') name: string,
    @Json(NetworkZonePutPatchSchema) patch: Partial<NetworkZonePut>,
  ): Promise<Reply> {
    await this.zones.update(caller, name, (current) => {
      checkIfMatch(request, zoneEtag(current));
      return mergePatch({ description: current.description, config: current.config }, patch);
    });
    return sync();
  }

  @Delete(':zone')
  async remove(@CallerOf caller: Caller, @PathName('zone') name: string): Promise<Reply> {
    await this.zones.remove(caller, name);
    return sync();
  }

  @Get(':zone/records')
  async listRecords(@CallerOf caller: Caller, @PathName('zone') zone: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply((await this.zones.listRecords(caller, zone)).map(shown), query, (record) => urlOf(zone, 'records', record.name));
  }

  @Post(':zone/records')
  async createRecord(
    @CallerOf caller: Caller,
    @PathName('zone') zone: string,
    @Json(NetworkZoneRecordsPostSchema) post: NetworkZoneRecordsPost,
  ): Promise<Reply> {
    const { project } = await this.zones.createRecord(caller, zone, post);
    return created(link(project, 'network-zones', zone, 'records', post.name));
  }

  @Get(':zone/records/:name')
  async getRecord(@CallerOf caller: Caller, @PathName('zone') zone: string, @PathName('name') name: string): Promise<Reply> {
    const record = await this.zones.getRecord(caller, zone, name);
    return sync(shown(record), zoneRecordEtag(record));
  }

  @Put(':zone/records/:name')
  async putRecord(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('zone') zone: string,
    @PathName('name') name: string,
    @Json(NetworkZoneRecordPutSchema) put: NetworkZoneRecordPut,
  ): Promise<Reply> {
    await this.zones.updateRecord(caller, zone, name, (current) => {
      checkIfMatch(request, zoneRecordEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':zone/records/:name')
  async patchRecord(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('zone') zone: string,
    @PathName('name') name: string,
    @Json(NetworkZoneRecordPutPatchSchema) patch: Partial<NetworkZoneRecordPut>,
  ): Promise<Reply> {
    await this.zones.updateRecord(caller, zone, name, (current) => {
      checkIfMatch(request, zoneRecordEtag(current));
      return mergePatch({ description: current.description, entries: current.entries, config: current.config }, patch);
    });
    return sync();
  }

  @Delete(':zone/records/:name')
  async removeRecord(@CallerOf caller: Caller, @PathName('zone') zone: string, @PathName('name') name: string): Promise<Reply> {
    await this.zones.removeRecord(caller, zone, name);
    return sync();
  }
}

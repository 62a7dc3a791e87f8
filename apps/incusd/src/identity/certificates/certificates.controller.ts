import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { TLSSocket } from 'node:tls';
import type { Certificate, CertificatePut, CertificatesPost } from '@incus/api/access/certificate.js';
import { CertificatePutPatchSchema, CertificatePutSchema, CertificatesPostSchema } from '@incus/api/access/certificate.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { peerCertificate } from '../../core/access/peer-certificate.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { clientAddress } from '../../core/http/proxy-protocol.js';
import { accepted, checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { CertificatesService, type ClientConnection } from './certificates.service.js';

const certificateLink = (fingerprint: string): string => link(DEFAULT_PROJECT, 'certificates', fingerprint);

@Controller('1.0/certificates')
export class CertificatesController {
  constructor(@Inject(CertificatesService) private readonly certificates: CertificatesService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.certificates.list(caller), query, (certificate) => certificateLink(certificate.fingerprint));
  }

  @Post()
  @RouteConfig({ anonymous: true })
  async create(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @Json(CertificatesPostSchema) post: CertificatesPost,
  ): Promise<Reply> {
    const result = await this.certificates.create(caller, post, connectionOf(request));
    return typeof result === 'string' ? created(certificateLink(result)) : accepted(result);
  }

  @Get(':fingerprint')
  async get(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string): Promise<Reply> {
    const certificate = await this.certificates.get(caller, prefix);
    return sync(certificate, certificate);
  }

  @Put(':fingerprint')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('fingerprint') prefix: string,
    @Json(CertificatePutSchema) put: CertificatePut,
  ): Promise<Reply> {
    await this.certificates.update(caller, prefix, connectionOf(request), (current) => {
      checkIfMatch(request, current);
      return put;
    });
    return sync();
  }

  @Patch(':fingerprint')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('fingerprint') prefix: string,
    @Json(CertificatePutPatchSchema) patch: Partial<CertificatePut>,
  ): Promise<Reply> {
    await this.certificates.update(caller, prefix, connectionOf(request), (current: Certificate) => {
      checkIfMatch(request, current);
      return mergePatch<CertificatePut>(current, patch);
    });
    return sync();
  }

  @Delete(':fingerprint')
  async remove(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string): Promise<Reply> {
    await this.certificates.remove(caller, prefix);
    return sync();
  }
}

function connectionOf(request: FastifyRequest): ClientConnection {
  const { socket } = request.raw;
  const isTls = socket instanceof TLSSocket;
  return { isTls, certificate: isTls ? peerCertificate(socket) : undefined, address: clientAddress(socket) };
}

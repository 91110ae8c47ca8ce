// Original file: proto/claudecluster.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { DocumentInput as _claudecluster_v1_DocumentInput, DocumentMessage as _claudecluster_v1_DocumentMessage } from '../../claudecluster/v1/Document.ts';

/**
 * Served by voters to workers, which reach the cluster only through them (docs/internals/adr/0019-workers-speak-to-voters.md).
 * Role: node. Each caller acts only for the name in its certificate.
 */
export interface WorkerServiceClient extends grpc.Client {
  /**
   * Answers a node's cluster queries (src/host/cluster-queries.ts).
   */
  Ask(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  Ask(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  Ask(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  Ask(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Answers a node's cluster queries (src/host/cluster-queries.ts).
   */
  ask(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ask(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ask(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ask(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * The worker's heartbeat. It sends a report (NodeRecord in src/cluster/members/records.ts) at every heartbeat and when something
   * changed; each is answered (Reply in src/cluster/members/news.ts) when the cluster has it. The voter's first headers say that it
   * has accepted the stream. A worker that stops closes its side.
   */
  Attach(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage>;
  Attach(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage>;
  /**
   * The worker's heartbeat. It sends a report (NodeRecord in src/cluster/members/records.ts) at every heartbeat and when something
   * changed; each is answered (Reply in src/cluster/members/news.ts) when the cluster has it. The voter's first headers say that it
   * has accepted the stream. A worker that stops closes its side.
   */
  attach(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage>;
  attach(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage>;
  
}

/**
 * Served by voters to workers, which reach the cluster only through them (docs/internals/adr/0019-workers-speak-to-voters.md).
 * Role: node. Each caller acts only for the name in its certificate.
 */
export interface WorkerServiceHandlers extends grpc.UntypedServiceImplementation {
  /**
   * Answers a node's cluster queries (src/host/cluster-queries.ts).
   */
  Ask: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * The worker's heartbeat. It sends a report (NodeRecord in src/cluster/members/records.ts) at every heartbeat and when something
   * changed; each is answered (Reply in src/cluster/members/news.ts) when the cluster has it. The voter's first headers say that it
   * has accepted the stream. A worker that stops closes its side.
   */
  Attach: grpc.handleBidiStreamingCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
}

export interface WorkerServiceDefinition extends grpc.ServiceDefinition {
  Ask: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  Attach: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
}

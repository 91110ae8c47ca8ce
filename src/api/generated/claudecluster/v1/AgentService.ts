// Original file: proto/claudecluster.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { BuildEventInput as _claudecluster_v1_BuildEventInput, BuildEventMessage as _claudecluster_v1_BuildEventMessage } from '../../claudecluster/v1/BuildEvent.ts';
import type { BuildInputInput as _claudecluster_v1_BuildInputInput, BuildInputMessage as _claudecluster_v1_BuildInputMessage } from '../../claudecluster/v1/BuildInput.ts';
import type { DocumentInput as _claudecluster_v1_DocumentInput, DocumentMessage as _claudecluster_v1_DocumentMessage } from '../../claudecluster/v1/Document.ts';
import type { DrainReplyInput as _claudecluster_v1_DrainReplyInput, DrainReplyMessage as _claudecluster_v1_DrainReplyMessage } from '../../claudecluster/v1/DrainReply.ts';
import type { DrainRequestInput as _claudecluster_v1_DrainRequestInput, DrainRequestMessage as _claudecluster_v1_DrainRequestMessage } from '../../claudecluster/v1/DrainRequest.ts';
import type { HealthCheckReplyInput as _claudecluster_v1_HealthCheckReplyInput, HealthCheckReplyMessage as _claudecluster_v1_HealthCheckReplyMessage } from '../../claudecluster/v1/HealthCheckReply.ts';
import type { HealthCheckRequestInput as _claudecluster_v1_HealthCheckRequestInput, HealthCheckRequestMessage as _claudecluster_v1_HealthCheckRequestMessage } from '../../claudecluster/v1/HealthCheckRequest.ts';
import type { InstanceRequestInput as _claudecluster_v1_InstanceRequestInput, InstanceRequestMessage as _claudecluster_v1_InstanceRequestMessage } from '../../claudecluster/v1/InstanceRequest.ts';
import type { ListRequestInput as _claudecluster_v1_ListRequestInput, ListRequestMessage as _claudecluster_v1_ListRequestMessage } from '../../claudecluster/v1/ListRequest.ts';
import type { RunEventInput as _claudecluster_v1_RunEventInput, RunEventMessage as _claudecluster_v1_RunEventMessage } from '../../claudecluster/v1/RunEvent.ts';
import type { RunInputInput as _claudecluster_v1_RunInputInput, RunInputMessage as _claudecluster_v1_RunInputMessage } from '../../claudecluster/v1/RunInput.ts';
import type { ServiceRequestInput as _claudecluster_v1_ServiceRequestInput, ServiceRequestMessage as _claudecluster_v1_ServiceRequestMessage } from '../../claudecluster/v1/ServiceRequest.ts';
import type { TaskEventInput as _claudecluster_v1_TaskEventInput, TaskEventMessage as _claudecluster_v1_TaskEventMessage } from '../../claudecluster/v1/TaskEvent.ts';
import type { TaskRequestInput as _claudecluster_v1_TaskRequestInput, TaskRequestMessage as _claudecluster_v1_TaskRequestMessage } from '../../claudecluster/v1/TaskRequest.ts';
import type { TransferChunkInput as _claudecluster_v1_TransferChunkInput, TransferChunkMessage as _claudecluster_v1_TransferChunkMessage } from '../../claudecluster/v1/TransferChunk.ts';

/**
 * Served by every node. Roles: node (ExecuteTask for an update's node commands and Drain, both only from the leader;
 * Transfer with PULL), operator (ExecuteTask, HealthCheck, Transfer), viewer (HealthCheck).
 */
export interface AgentServiceClient extends grpc.Client {
  /**
   * Runs a command for one service on this node. Only for the leader.
   */
  CommandInstance(argument: _claudecluster_v1_InstanceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CommandInstance(argument: _claudecluster_v1_InstanceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CommandInstance(argument: _claudecluster_v1_InstanceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CommandInstance(argument: _claudecluster_v1_InstanceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Runs a command for one service on this node. Only for the leader.
   */
  commandInstance(argument: _claudecluster_v1_InstanceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  commandInstance(argument: _claudecluster_v1_InstanceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  commandInstance(argument: _claudecluster_v1_InstanceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  commandInstance(argument: _claudecluster_v1_InstanceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Stops or resumes accepting new tasks. Refused with FAILED_PRECONDITION for an old epoch.
   */
  Drain(argument: _claudecluster_v1_DrainRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  Drain(argument: _claudecluster_v1_DrainRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  Drain(argument: _claudecluster_v1_DrainRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  Drain(argument: _claudecluster_v1_DrainRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  /**
   * Stops or resumes accepting new tasks. Refused with FAILED_PRECONDITION for an old epoch.
   */
  drain(argument: _claudecluster_v1_DrainRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  drain(argument: _claudecluster_v1_DrainRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  drain(argument: _claudecluster_v1_DrainRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  drain(argument: _claudecluster_v1_DrainRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DrainReplyMessage>): grpc.ClientUnaryCall;
  
  /**
   * Runs one command on the node. Output comes as it is written; the last message is the status.
   * The whole process group ends with the call: at the timeout, or when the caller goes away.
   */
  ExecuteTask(argument: _claudecluster_v1_TaskRequestInput, metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_TaskEventMessage>;
  ExecuteTask(argument: _claudecluster_v1_TaskRequestInput, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_TaskEventMessage>;
  /**
   * Runs one command on the node. Output comes as it is written; the last message is the status.
   * The whole process group ends with the call: at the timeout, or when the caller goes away.
   */
  executeTask(argument: _claudecluster_v1_TaskRequestInput, metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_TaskEventMessage>;
  executeTask(argument: _claudecluster_v1_TaskRequestInput, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_TaskEventMessage>;
  
  /**
   * Returns the node's own health report.
   */
  HealthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  HealthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  HealthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  HealthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  /**
   * Returns the node's own health report.
   */
  healthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  healthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  healthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  healthCheck(argument: _claudecluster_v1_HealthCheckRequestInput, callback: grpc.requestCallback<_claudecluster_v1_HealthCheckReplyMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists recent changes and denied calls on this node, without command arguments. Roles: operator, deployer.
   */
  ListChanges(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListChanges(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListChanges(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListChanges(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists recent changes and denied calls on this node, without command arguments. Roles: operator, deployer.
   */
  listChanges(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listChanges(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listChanges(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listChanges(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Returns a page of a service's log (LogQuery and LogPage in src/services/messages.ts). Roles: operator, deployer,
   * and an app-deployer of that service.
   */
  ReadServiceLog(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReadServiceLog(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReadServiceLog(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReadServiceLog(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Returns a page of a service's log (LogQuery and LogPage in src/services/messages.ts). Roles: operator, deployer,
   * and an app-deployer of that service.
   */
  readServiceLog(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  readServiceLog(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  readServiceLog(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  readServiceLog(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Returns the node's view of its instance of a service (InstanceReport in src/services/messages.ts). Only for voters.
   */
  ReportInstance(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportInstance(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportInstance(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportInstance(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Returns the node's view of its instance of a service (InstanceReport in src/services/messages.ts). Only for voters.
   */
  reportInstance(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportInstance(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportInstance(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportInstance(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. Returns the requests of the last hour and the memory of this node's services
   * (src/services/messages/traffic.ts). Only for voters.
   */
  ReportTraffic(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportTraffic(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportTraffic(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ReportTraffic(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. Returns the requests of the last hour and the memory of this node's services
   * (src/services/messages/traffic.ts). Only for voters.
   */
  reportTraffic(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportTraffic(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportTraffic(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  reportTraffic(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. Runs a build that the leader has admitted: the client uploads the source, and reads the output and
   * the result. Roles: operator, deployer, and an app-deployer of that service. The build ends with the call.
   */
  RunBuild(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventMessage>;
  RunBuild(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventMessage>;
  /**
   * From protocol 4. Runs a build that the leader has admitted: the client uploads the source, and reads the output and
   * the result. Roles: operator, deployer, and an app-deployer of that service. The build ends with the call.
   */
  runBuild(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventMessage>;
  runBuild(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventMessage>;
  
  /**
   * From protocol 4. Runs a one-off command in a service's committed release. Role: operator. Unless it is detached, the
   * command ends with the call. The client sends input after `started`, and closes its side after `status`.
   */
  RunCommand(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventMessage>;
  RunCommand(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventMessage>;
  /**
   * From protocol 4. Runs a one-off command in a service's committed release. Role: operator. Unless it is detached, the
   * command ends with the call. The client sends input after `started`, and closes its side after `status`.
   */
  runCommand(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventMessage>;
  runCommand(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventMessage>;
  
  /**
   * Carries rsync's byte stream. The client's first message describes the transfer.
   */
  Transfer(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  Transfer(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  /**
   * Carries rsync's byte stream. The client's first message describes the transfer.
   */
  transfer(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  transfer(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  
  /**
   * Like Transfer, for a release of a service. It is a call of its own, because nodes before protocol 3 ignore
   * TransferOpen.service and would take the release for one of claudecluster.
   */
  TransferService(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  TransferService(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  /**
   * Like Transfer, for a release of a service. It is a call of its own, because nodes before protocol 3 ignore
   * TransferOpen.service and would take the release for one of claudecluster.
   */
  transferService(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  transferService(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage>;
  
}

/**
 * Served by every node. Roles: node (ExecuteTask for an update's node commands and Drain, both only from the leader;
 * Transfer with PULL), operator (ExecuteTask, HealthCheck, Transfer), viewer (HealthCheck).
 */
export interface AgentServiceHandlers extends grpc.UntypedServiceImplementation {
  /**
   * Runs a command for one service on this node. Only for the leader.
   */
  CommandInstance: grpc.handleUnaryCall<_claudecluster_v1_InstanceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Stops or resumes accepting new tasks. Refused with FAILED_PRECONDITION for an old epoch.
   */
  Drain: grpc.handleUnaryCall<_claudecluster_v1_DrainRequestMessage, _claudecluster_v1_DrainReplyInput>;
  
  /**
   * Runs one command on the node. Output comes as it is written; the last message is the status.
   * The whole process group ends with the call: at the timeout, or when the caller goes away.
   */
  ExecuteTask: grpc.handleServerStreamingCall<_claudecluster_v1_TaskRequestMessage, _claudecluster_v1_TaskEventInput>;
  
  /**
   * Returns the node's own health report.
   */
  HealthCheck: grpc.handleUnaryCall<_claudecluster_v1_HealthCheckRequestMessage, _claudecluster_v1_HealthCheckReplyInput>;
  
  /**
   * Lists recent changes and denied calls on this node, without command arguments. Roles: operator, deployer.
   */
  ListChanges: grpc.handleUnaryCall<_claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Returns a page of a service's log (LogQuery and LogPage in src/services/messages.ts). Roles: operator, deployer,
   * and an app-deployer of that service.
   */
  ReadServiceLog: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Returns the node's view of its instance of a service (InstanceReport in src/services/messages.ts). Only for voters.
   */
  ReportInstance: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. Returns the requests of the last hour and the memory of this node's services
   * (src/services/messages/traffic.ts). Only for voters.
   */
  ReportTraffic: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. Runs a build that the leader has admitted: the client uploads the source, and reads the output and
   * the result. Roles: operator, deployer, and an app-deployer of that service. The build ends with the call.
   */
  RunBuild: grpc.handleBidiStreamingCall<_claudecluster_v1_BuildInputMessage, _claudecluster_v1_BuildEventInput>;
  
  /**
   * From protocol 4. Runs a one-off command in a service's committed release. Role: operator. Unless it is detached, the
   * command ends with the call. The client sends input after `started`, and closes its side after `status`.
   */
  RunCommand: grpc.handleBidiStreamingCall<_claudecluster_v1_RunInputMessage, _claudecluster_v1_RunEventInput>;
  
  /**
   * Carries rsync's byte stream. The client's first message describes the transfer.
   */
  Transfer: grpc.handleBidiStreamingCall<_claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkInput>;
  
  /**
   * Like Transfer, for a release of a service. It is a call of its own, because nodes before protocol 3 ignore
   * TransferOpen.service and would take the release for one of claudecluster.
   */
  TransferService: grpc.handleBidiStreamingCall<_claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkInput>;
  
}

export interface AgentServiceDefinition extends grpc.ServiceDefinition {
  CommandInstance: MethodDefinition<_claudecluster_v1_InstanceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_InstanceRequestMessage, _claudecluster_v1_DocumentMessage>
  Drain: MethodDefinition<_claudecluster_v1_DrainRequestInput, _claudecluster_v1_DrainReplyInput, _claudecluster_v1_DrainRequestMessage, _claudecluster_v1_DrainReplyMessage>
  ExecuteTask: MethodDefinition<_claudecluster_v1_TaskRequestInput, _claudecluster_v1_TaskEventInput, _claudecluster_v1_TaskRequestMessage, _claudecluster_v1_TaskEventMessage>
  HealthCheck: MethodDefinition<_claudecluster_v1_HealthCheckRequestInput, _claudecluster_v1_HealthCheckReplyInput, _claudecluster_v1_HealthCheckRequestMessage, _claudecluster_v1_HealthCheckReplyMessage>
  ListChanges: MethodDefinition<_claudecluster_v1_ListRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentMessage>
  ReadServiceLog: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ReportInstance: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  ReportTraffic: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  RunBuild: MethodDefinition<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventInput, _claudecluster_v1_BuildInputMessage, _claudecluster_v1_BuildEventMessage>
  RunCommand: MethodDefinition<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventInput, _claudecluster_v1_RunInputMessage, _claudecluster_v1_RunEventMessage>
  Transfer: MethodDefinition<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkMessage>
  TransferService: MethodDefinition<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkMessage>
}

// Original file: proto/claudecluster.proto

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
import type { MoveChunkInput as _claudecluster_v1_MoveChunkInput, MoveChunkMessage as _claudecluster_v1_MoveChunkMessage } from '../../claudecluster/v1/MoveChunk.ts';
import type { RunEventInput as _claudecluster_v1_RunEventInput, RunEventMessage as _claudecluster_v1_RunEventMessage } from '../../claudecluster/v1/RunEvent.ts';
import type { RunInputInput as _claudecluster_v1_RunInputInput, RunInputMessage as _claudecluster_v1_RunInputMessage } from '../../claudecluster/v1/RunInput.ts';
import type { ServiceRequestInput as _claudecluster_v1_ServiceRequestInput, ServiceRequestMessage as _claudecluster_v1_ServiceRequestMessage } from '../../claudecluster/v1/ServiceRequest.ts';
import type { StatusRequestInput as _claudecluster_v1_StatusRequestInput, StatusRequestMessage as _claudecluster_v1_StatusRequestMessage } from '../../claudecluster/v1/StatusRequest.ts';
import type { TaskEventInput as _claudecluster_v1_TaskEventInput, TaskEventMessage as _claudecluster_v1_TaskEventMessage } from '../../claudecluster/v1/TaskEvent.ts';
import type { TaskRequestInput as _claudecluster_v1_TaskRequestInput, TaskRequestMessage as _claudecluster_v1_TaskRequestMessage } from '../../claudecluster/v1/TaskRequest.ts';
import type { TransferChunkInput as _claudecluster_v1_TransferChunkInput, TransferChunkMessage as _claudecluster_v1_TransferChunkMessage } from '../../claudecluster/v1/TransferChunk.ts';

export interface AgentServiceDefinition {
  CommandInstance: MethodDefinition<_claudecluster_v1_InstanceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_InstanceRequestMessage, _claudecluster_v1_DocumentMessage>
  CommandReboot: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  Drain: MethodDefinition<_claudecluster_v1_DrainRequestInput, _claudecluster_v1_DrainReplyInput, _claudecluster_v1_DrainRequestMessage, _claudecluster_v1_DrainReplyMessage>
  ExecuteTask: MethodDefinition<_claudecluster_v1_TaskRequestInput, _claudecluster_v1_TaskEventInput, _claudecluster_v1_TaskRequestMessage, _claudecluster_v1_TaskEventMessage>
  GetDiskUsage: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  HealthCheck: MethodDefinition<_claudecluster_v1_HealthCheckRequestInput, _claudecluster_v1_HealthCheckReplyInput, _claudecluster_v1_HealthCheckRequestMessage, _claudecluster_v1_HealthCheckReplyMessage>
  ListChanges: MethodDefinition<_claudecluster_v1_ListRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentMessage>
  ReadMovingData: MethodDefinition<_claudecluster_v1_MoveChunkInput, _claudecluster_v1_MoveChunkInput, _claudecluster_v1_MoveChunkMessage, _claudecluster_v1_MoveChunkMessage>
  ReadServiceLog: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ReportInstance: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  ReportTop: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ReportTraffic: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  RunBuild: MethodDefinition<_claudecluster_v1_BuildInputInput, _claudecluster_v1_BuildEventInput, _claudecluster_v1_BuildInputMessage, _claudecluster_v1_BuildEventMessage>
  RunCommand: MethodDefinition<_claudecluster_v1_RunInputInput, _claudecluster_v1_RunEventInput, _claudecluster_v1_RunInputMessage, _claudecluster_v1_RunEventMessage>
  Transfer: MethodDefinition<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkMessage>
  TransferService: MethodDefinition<_claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkInput, _claudecluster_v1_TransferChunkMessage, _claudecluster_v1_TransferChunkMessage>
}

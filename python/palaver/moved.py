"""Aliases for renamed modules and objects, so that programs written for earlier releases still import them."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Final

MOVED: Final[dict[str, str]] = {}
"""Current names of modules by old name."""

RENAMED: Final[dict[str, dict[str, str]]] = {}
"""Renamed objects by current module: old name, and current name. A dotted name refers to another module."""

TABLE: Final = """
admin: Answer=AdminResponse Attention=HealthIssueView ClusterPort=ClusterAdmin NodeReport=NodeSetupReport
    Place=RoomLocation RefusalsApi=RefusedJoinsApi Responder=RequestExecutor
admin.api: http.across http.admin Across=RequestForwarder merged=merge_pages
admin.cluster: http.cluster_api ClusterPort=ClusterAdmin
admin.cluster_client: http.nodes Nodes=ClusterAdminClient Place=RoomLocation
admin.cluster_schemas: http.cluster_shapes ClusterEventQuery=palaver.admin.event_schemas.EventQuery
    CredentialsTaken=CredentialsUpdateResult ReportView=DiagnosticReportView
admin.event_feed: http.event_feed Feed=EventFeed
admin.event_log: http.event_log news_for=read_new_events
admin.event_schemas: http.event_shapes LogQuery=RoomLogQuery News=EventPollReply
admin.events: http.events_api Living=palaver.rooms.room.Room
admin.node: http.node_api http.node_shapes NodeReport=NodeSetupReport
admin.openapi: http.admin_openapi
admin.operation: http.operation Call=OperationCall
admin.requests: http.answering Answer=AdminResponse Asked=AdminRequest Desk=RequestExecutor answer_of=encode_result
    call_of=decode_request fault=log_internal_error read_answer=decode_response refusal=error_response
admin.rooms: http.rooms_api
admin.schemas: http.admin_shapes BanLifted=LiftBanResult BanOfKick=KickBanOptions
    EventPage=palaver.admin.event_schemas.EventPage EventQuery=palaver.admin.event_schemas.EventQuery
    LineView=MediaTransportView NodeTotal=NodeItemCount Query=QueryParams ReasonQuery=CloseRoomQuery
    RoomClosed=CloseRoomResult WhomToMute=MuteTargetBody
admin.stream_position: http.position Heading=EventHeader HeadingRoom=EventRoomField Mark=EventCursor name_of=node_key
    read=parse_position write=format_position
admin.views: http.admin_views place_of=room_sort_key
admin.web: http.admin_web http.streams AdminWeb=AdminHttpHandlers BODY_BYTES=MAX_BODY_BYTES
    BODY_SECONDS=BODY_TIMEOUT_SECONDS Streams=EventStreams
auth.keys: signaling.keys Key=VerificationKey
auth.tokens: signaling.jws signaling.payload signaling.plain_token signaling.token_faults signaling.tokens
    Parts=TokenParts Payload=ParticipantJwtPayload Video=VideoGrants bare_token=strip_token plain_claims=claims_of
    why_no_jwt=explain_malformed_token why_not_signed=explain_bad_signature
bench.load_test: bench.run Measurement=RunMeasurement Progress=RunProgress Report=LoadGeneratorReport Runner=LoadTestRun
    Sample=ServerSample
bench.plan: Flow=MessageFlow Inquiry=LossProbe Returns=SessionResumePlan Step=JoinStep Timing=PhaseDurations
bench.plan_builder: bench.wire AFTER=RETRY_DELAY_PREFIX ERROR=ERROR_MARKER FENCE=FENCE_REQUEST FENCED=FENCE_REPLY
    LEAVE=LEAVE_MESSAGE LETTER=TWO_BYTE_LETTER NUMBERED=EVENT_NUMBER_PREFIX PER_SOURCE=MAX_CONNECTIONS_PER_ADDRESS
    REASON=REASON_PREFIX REFUSED=REFUSED_ID_PREFIX SEEN=ACKNOWLEDGEMENT Target=NodeUnderTest joining=join_step
    plan_of=build_plan returning=resume_step
bench.plot: Line=PlotSeries bars=bar_chart plot=line_plot
bench.result_warnings: bench.notes BEHIND=UNSENT_SHARE BUSY=BUSY_SHARE CLOSED=ABRUPT_CLOSES WAITING=WAITING_SHARE
    notes=warnings_of
bench.results: bench.figures CURVE=CURVE_PERCENTILES Figures=LoadTestResults LONG_ENOUGH=MIN_RATE_SECONDS
    Latency=LatencyDistribution Refusal=RejectionSummary ServerFigures=ServerUsage StageFigures=StageResults
    figures_of=results_of latency=latency_of server_figures=server_usage
bench.sample_sdp: bench.sdp
bench.scenario: Fanout=FanoutStage Heartbeat=HeartbeatStage Idle=IdleStage Joins=JoinsStage Kind=AnyStage
    Load=StageOptions Relay=RelayStage SlowReader=SlowReaderStage Storm=JoinStormStage Trickle=TrickleStage
    adjusted=with_options parse=parse_scenario preset=load_preset
bench.target: target_of=parse_target
cli.app: build=build_app
cli.bot: Reporter=BotEventPrinter
cli.cluster: tell_again=distribute_keys
cli.columns: Columns=TableLayout
cli.dev: cli.qr_code cli.slots LOCK=palaver.node.state_lock.LOCK_FILE SLOTS=MAX_DEV_NODES claim=claim_state_dir
    named=with_node_number plain=information_text shorten=add_short_links typed=own_command welcome_of=node_information
cli.leave: SECONDS=TIMEOUT_SECONDS
cli.local_cluster: cli.trial trial=run_local_cluster
cli.local_node: LocalNode=LocalNodeClient NOTE=CONNECTION_FILE SECONDS=TIMEOUT_SECONDS no_node=missing_node_error
    noted=store_connection_info noted_node=find_admin_node
cli.members: cli.member_table DROPPED=OPTIONAL_COLUMNS GAP=palaver.cli.columns.GAP MARGIN=palaver.cli.columns.MARGIN
    RIGHT=RIGHT_ALIGNED by_name=sorted_by_name rows=member_rows
cli.native_build: cli.whole_core is_whole=is_core_complete need_whole_core=ensure_complete_core
cli.node_process: cli.running give_memory_back=release_free_memory gossip_of=gossip_information run=run_node
    side_port=side_port_url state_of=palaver.cli.service_manager.status_line take_descriptors=raise_file_limit
    visible=local_address
cli.options: cli.duration cli.names seconds=parse_duration without_surplus=strip_option
cli.output: FAILED=EXIT_FAILED USAGE=EXIT_USAGE complain=print_error rest=pause_output say=print_text
    say_json=print_json
cli.rooms: cli.room_table person_row=participant_row
cli.service_manager: cli.given_sockets ServiceManager=SystemdNotifier given_sockets=inherited_sockets
    opened=open_sockets settings_at=with_socket_address
cli.simulate: cli.simulation_plot POINTS=MAX_POINTS stacked=palaver.bench.plot.stack_plots table=results_table
    thin=thin_out
cli.stop_signals: cli.stopping Stopping=StopSignals
cli.top: ALWAYS=ALWAYS_SHOWN LEVELS=GAUGES
cli.view: View=TableView
cli.workers: cli.kept_ports cli.worker_watch CALM=STABLE_SECONDS FIRST_WAIT=MIN_RESTART_SECONDS
    LONGEST_WAIT=MAX_RESTART_SECONDS WorkerWatch=WorkerWatchdog invited=receive_invitation
    keep_gossip_port=reserve_gossip_port keep_port=reserve_port worker_of=parse_worker
client.bot: BadMedia=UnplayableMedia SOURCES=palaver.client.media.DEFAULT_SOURCES file_media=file_tracks
    pattern_media=pattern_tracks
client.codec: client.wire
client.media: client.sources Media=MediaController SOURCES=DEFAULT_SOURCES Sources=LocalTracks
client.node_selector: client.route MAX_ALTERNATIVES=MAX_URLS Route=NodeSelector alternatives=redirect_urls
client.peer_calls: Answering=CallHandler
client.pending_requests: client.calls OF_ONE_SOCKET=SOCKET_BOUND_METHODS
client.reconnector: client.race client.way_back WayBack=Reconnector first=first_success
client.recording: GATHER_SECONDS=TRACK_WAIT_SECONDS check=check_path
client.session: BACKOFF_LIMIT_SECONDS=palaver.client.reconnector.BACKOFF_LIMIT_SECONDS
    BACKOFF_SECONDS=palaver.client.reconnector.BACKOFF_SECONDS MAX_SENT=MAX_REDIRECTS
client.websocket: client.line Line=SessionSocket
core._native: ClientLink=ClientTrafficLink Dialogue=RequestTracker FastPaths=FastPathContext
    HeartbeatCache=HeartbeatReplyCache HeartbeatCaches=HeartbeatReplyContext LinkPipe=EncryptedLinkPipe
    Listener=RoomEventListener LogTail=EventLogTail RelayCopies=RelayReplicationQueue mend_text=replace_lone_surrogates
    tell_all=broadcast_event
doctor: LOOKS=CHECKS Running=RunningNode Subject=CheckTarget examine=run_checks
doctor.certificate: about_end=check_expiry look=check
doctor.certificate_trust: doctor.trust meaning=explain_error refusal=verification_error
doctor.check_target: doctor.subject Running=RunningNode Subject=CheckTarget
doctor.checks: doctor.examination examine=run_checks
doctor.cluster: about_address=check_announced_address about_keys=check_own_key about_ticket=check_ticket
    answers=accepts_connection look=check reached=reachable_seeds
doctor.events: about_waiting=undelivered_events look=check
doctor.file_limit: doctor.descriptors judge=check_limit look=check
doctor.finding: mind=warning
doctor.gateway_url: doctor.entrance judge=check_handshake_status look=check
doctor.kernel: dropped=dropped_datagrams judge_backlog=check_backlog judge_buffer=check_receive_buffer look=check
doctor.keys: look=check
doctor.members: about_clocks=check_clocks about_links=check_links about_place=check_membership
    about_reach=check_reachability about_refused=check_refused_nodes about_twice=check_duplicate_identity
    about_versions=check_versions look=check
doctor.nats: doctor.meeting ask=check_servers look=check_cluster_subjects
doctor.origins: judge=check_settings look=check
doctor.ports: look=check
doctor.state_directory: look=check
doctor.system_processes: doctor.processes is_of=belongs_to listening=listening_inodes process=process_of
doctor.tracing: look=check
doctor.turn: Server=StunServer about_refusal=refusal_message about_silence=no_answer_message look=check
    server_of=parse_server
doctor.webhooks: look=check
features.agents.feature: rooms.agent_jobs
features.agents.handler: signaling.handlers.agent
features.agents.jobs: rooms.jobs
features.app_methods.methods: signaling.app_methods
features.app_methods.types: signaling.app_types
features.leases.handler: signaling.handlers.lease
features.leases.reservations: rooms.reservations
features.recording.handler: signaling.handlers.recording
gateway.client_gateway: gateway.adoption gateway.farewell gateway.pull_handler ANSWER_SECONDS=LAST_CLOSE_SECONDS
    Adoption=AdoptedSocketProtocol Leaver=Item NOWHERE=SHUTDOWN_REASON PullHandler=QueueingMessageHandler
    STEP_SECONDS=MIN_STEP_SECONDS farewell=redirect_reason leave_in_turn=run_staggered
gateway.connection: gateway.frame_reader Receiver=WebSocketConnection
gateway.connection_table: gateway.table gateway.timer_wheel Due=TimerEntry MANY=BUSY_CONNECTIONS
    MAX_PAUSE=MAX_TICK_SECONDS MAX_PAUSE_AMONG_MANY=MAX_TICK_SECONDS_WHEN_BUSY
gateway.discard_protocol: gateway.drain Drain=DiscardProtocol Ending=ClosingConnection
gateway.frames: gateway.close_codes BadClose=InvalidCloseFrame Close=CloseFrame may_be_sent=is_sendable
gateway.handshake: Refusal=HttpRefusal Upgrade=AcceptedUpgrade Wish=UpgradeOptions answer_to=answer_request
    closer_look=answer_request_slow_path head_is_hopeless=cannot_be_http too_large=head_too_large
gateway.handshake_advice: gateway.advice about_bytes=advice_for_first_bytes about_tls=advice_for_tls_error
gateway.inbox: gateway.pull BACKLOG_CONNECTIONS=MAX_PENDING_CONNECTIONS INBOX_MESSAGES=MAX_INBOX_MESSAGES
    Queue=ClosableQueue
gateway.keepalive: gateway.pulse BEATS_PER_PING=CHECKS_PER_PING Pulse=KeepaliveAction pulse=keepalive_action
gateway.message_handler: receiver=batch_receiver
gateway.policy: normal_origin=normalize_origin
gateway.refusal: gateway.refusal_log Refusal=HttpRefusal shown=quote_untrusted
gateway.upgrade: HalfOpen=PendingUpgrade
gossip.authority: cluster.authority Admitted=AdmittedNode LEDGER=LEDGER_FILE Ledger=AuthorityState
    MAX_LEDGER=MAX_LEDGER_BYTES MAX_NAME=MAX_NAME_CHARACTERS
gossip.bootstrap: cluster.bootstrap
gossip.cluster: cluster.cluster HOPS=MAX_REPLY_HOPS
gossip.credential_keeper: cluster.credential_keeper CredentialKeeper=NodeCredentialManager EARLY=MAX_PENDING_NOTICES
gossip.identity: cluster.identity CREDENTIALS=CREDENTIALS_FILE Damaged=DamagedCredentials IDENTITY=IDENTITY_FILE
gossip.invitation: cluster.invitation MAX_TOKEN=MAX_TOKEN_CHARACTERS PREFIX=TOKEN_PREFIX
    invite_each_other=invite_founding_nodes
gossip.journal: cluster.events cluster.journal EVENTS=MAX_ENTRIES Told=LogEntry narrate=log_entries
gossip.manager: cluster.manager shown=format_address
gossip.member: cluster.member BEAT_SECONDS=HEARTBEAT_SECONDS TICKET_SECONDS=TICKET_DELAY_SECONDS
gossip.memory_transport: cluster.memory_transport
gossip.notice: cluster.notice AuthoritySet=AuthorityKeysUpdate CONTEXT=SIGNATURE_CONTEXT MARK=NOTICE_PREFIX
gossip.transport: cluster.transport MAX_PAYLOAD=MAX_PAYLOAD_BYTES QUEUE=MAX_QUEUED_PAYLOADS
gossip.udp_transport: cluster.udp_transport
http: AdminApi=palaver.admin.AdminApi Answer=palaver.admin.AdminResponse ClusterPort=palaver.admin.ClusterAdmin
    Desk=palaver.admin.RequestExecutor EventsApi=palaver.admin.EventsApi NodeApi=palaver.admin.NodeApi
    NodeRef=palaver.admin.NodeRef NodeReport=palaver.admin.NodeSetupReport NodeView=palaver.admin.NodeView
    Place=palaver.admin.RoomLocation RoomsApi=palaver.admin.RoomsApi SidePort=SidePortHttpServer
http.key_sets: MAX_BYTES=MAX_KEY_SET_BYTES
http.pages: PageFile=StaticFile console_policy=console_security_headers host_asked=requested_host
    policy=security_headers seen_through=gateway_url_for
http.side_port: http.passing_on http.short_links EVERY_ANSWER=DEFAULT_HEADERS Gateway=palaver.gateway.ClientGateway
    SidePort=SidePortHttpServer passing_on=websocket_upgrade
ledger: MemoryLedger=MemoryBanStorage SqliteLedger=SqliteBanStorage
ledger.memory: MemoryLedger=MemoryBanStorage
ledger.sqlite: SqliteLedger=SqliteBanStorage
links.handshake: cluster.link_greeting Greeter=Handshaker Half=LinkConnection Introduction=HandshakeProof
    NotGreeted=HandshakeError framed=with_length prepare=configure_socket
links.indirect: routing.detours Carried=RelayedMessage Detours=IndirectLinks
links.link: cluster.link LinkFigures=LinkTrafficStats LinkOwner=TcpLinkListener
links.nats.client: nats_client NatsTrouble=NatsConnectionError
links.nats.connection: cluster.nats_connection NatsOwner=NatsConnectionListener
links.nats.discovery: cluster.nats_meetings Links=palaver.links.nats.links.NatsLinks NatsMeetings=NatsDiscovery
links.nats.handshake: cluster.nats_greeting Admission=MemberAdmission Call=LinkRequest Introduction=HandshakeProof
    Subjects=palaver.links.nats.discovery.NatsSubjects
links.nats.link: cluster.nats_link Missing=PacketStreamError
links.nats.links: cluster.nats_links
links.nats.member: cluster.nats_decrees cluster.nats_member NatsDecrees=AuthorityNoticeReceiver
    NatsMember=NatsMembership
links.nats.roster: cluster.nats_roll NatsRoll=NatsMemberList shown=as_gossip_member
links.port: routing.ports Member=NodeIncarnation
links.tcp: cluster.link_dialler cluster.links Links=ClusterLinks
media: AiortcMediaNode=palaver.media.node.AiortcMediaNode own_port=with_free_port
media.node: media.link CONNECT_SECONDS=palaver.media.connection.CONNECT_SECONDS Link=AiortcConnection
net.acceptor: gateway.acceptor AT_ONCE=MAX_ACCEPTS_PER_TURN
net.cpu_usage: observe.cpu_usage
net.listening: listening takes_both=is_dual_stack why_not=explain_bind_error
node: HURRY_SECONDS=QUICK_CLOSE_SECONDS
node.admin: node_admin admin_of=create_admin
node.admin_nodes: node_room_views RoomViews=LinkedClusterAdminClient
node.cluster_admin: node_cluster node_nats ClusterViews=GossipClusterAdmin NatsViews=NatsClusterAdmin
    STATUSES=palaver.node.metrics.STATUSES cluster_metrics=palaver.node.metrics.cluster_metrics
    nats_metrics=palaver.node.metrics.nats_metrics view_of=member_view
node.cluster_rooms: node_rooms ClusterRooms=RoomRouterDriver door=client_url
node.drain: node_drain
node.event_delivery: node_events journals_left=abandoned_journals webhooks_of=create_webhooks
node.membership: node_membership RoomLinks=InterNodeLinks membership_of=create_membership
node.metrics: node_metrics sources_of=metric_sources
node.page_config: node_page page_config_of=page_config
node.report: node_report api_of=palaver.admin.NodeApi open_settings=public_settings report_of=node_report
    view_of=node_view
node.state_lock: node_lock DirectoryTaken=StateDirectoryInUse unusable=explain_unusable
node.wiring: node_directory ClusterDirectory=ClusterRoomDirectory SingleNodeDirectory=SingleNodeRoomDirectory
node.worker_handoff: node_siblings Client=TransferredClient Hello=WorkerAnnouncement Siblings=WorkerHandoff
observe: IdleCpu=IdleCpuMeter Report=DiagnosticReport Source=MetricSource SpanExport=BackgroundSpanExporter
    Spare=IdleCpuMeter Summary=GossipSummary
observe.diagnostic_tool: LATE=LATE_INTERVALS QUIET=QUIET_SHARE Report=DiagnosticReport TURNS=MIN_PROBE_ROUNDS
observe.logs: observe.trace KNOWN_EVENTS=MAX_COUNTED_EVENTS REPEATS=MAX_REPEATS traced=trace_context
observe.loop_lag: observe.lag
observe.metric: Source=MetricSource
observe.metrics_exporter: observe.exporter
observe.metrics_tracker: Heartbeats=HeartbeatStats Summary=GossipSummary
observe.opentelemetry: observe.spans LAST_SPANS=SHUTDOWN_THREAD SpanExport=BackgroundSpanExporter
protocol.codec: protocol.frames protocol.nesting protocol.whole_numbers head_size=header_size
    make_whole=floats_to_integers settle=normalize_text
protocol.methods.consumer: ByIds=ConsumerIdsParams ConsumerItem=ConsumerBatchItem Layers=LayerIndices
protocol.methods.media_control: MediaError=MediaErrorReport NetworkQuality=NetworkQualityParams Stats=StatsParams
protocol.methods.producer: ById=ProducerIdParams Changed=ChangedFlagResult OwnProducer=OwnProducerInfo
    PauseBits=ProducerPauseFlags
protocol.methods.room_admin: VersionResult=RoomVersionResult
protocol.methods.session: JoinAnswer=JoinSdpAnswer RoomHead=RoomProperties Unchanged=NotModifiedResult You=OwnPeerInfo
protocol.methods.transport: protocol.candidates Delivered=RelayDeliveryResult as_told=normalize_candidates
protocol.request: Identified=InvalidRequestId Refused=UndecodableRequest WideEnvelope=BigIntIdEnvelope
protocol.schema: protocol.tables portable=to_ecma_pattern
protocol.text: protocol.free_text FREE=palaver.protocol.types.FREE_TEXT compose=normalize_fields fault_of=broken_rule
    find_fault=find_invalid_text
recording.media_file: client.media_file
recording.media_watch: client.media_watch
recording.mixes: node.mixes
recording.mixing.audio_decoder: client.mixing.audio_decoder
recording.mixing.audio_mixer: client.mixing.audio_mixer
recording.mixing.canvas: client.mixing.canvas
recording.mixing.cpu_pacer: client.mixing.cpu_pacer
recording.mixing.labels: client.mixing.labels
recording.mixing.layout: client.mixing.layout
recording.mixing.mixer: client.mixing.mixer
recording.mixing.stream_reader: client.mixing.stream_reader
recording.part_folder: node.part_folder
recording.part_processor: node.part_processor
recording.recorders: node.recorders
recording.recording_folder: client.recording_folder
recording.recording_result: node.recording_result
recording.recording_watch: node.recording_watch
recording.room_recorder: client.room_recorder
recording.stream_recorder: client.stream_recorder
records.bans: signaling.bans signaling.ruling signaling.rulings Ruling=BanRecord Rulings=BanStore
    SWEEP_SECONDS=palaver.records.replicated_store.SWEEP_SECONDS age=creation_key as_one=merge_records
records.invitations: signaling.invitations
records.record_index: signaling.record_index
records.record_kinds: signaling.record_kinds
records.replicated_store: signaling.replicated_store
records.rule_store: signaling.rule_store
records.session_ends: signaling.session_ends
records.write_queue: signaling.write_queue
rooms.event_dispatcher: rooms.conversation rooms.telling Conversation=RoomChat Telling=EventDispatcher
rooms.fault_injection: rooms.faults Faults=FaultInjector
rooms.observer: Life=RoomIncarnation Observation=RoomChangeEvent
rooms.participant: rooms.media rooms.producers rooms.quality rooms.statistics
    EARLY_CANDIDATES=palaver.rooms.tracks.MAX_EARLY_CANDIDATES
    EARLY_SECONDS=palaver.rooms.tracks.EARLY_CANDIDATE_SECONDS EarlyCandidates=palaver.rooms.tracks.EarlyCandidates
    MAX_EARLY_CANDIDATES=palaver.rooms.tracks.MAX_EARLY_CANDIDATES MAX_RINGS=MAX_STATS_RINGS Measured=StatsSubject
    MediaOrders=palaver.rooms.tracks.SfuCommands NAMESAKES=palaver.rooms.tracks.MAX_DUPLICATE_IDS
    Producers=palaver.rooms.tracks.ProducerRegistry Quality=ConnectionQuality REMEMBERED=MAX_REPLIES
    REMEMBERED_IDS=palaver.rooms.tracks.MAX_CLOSED_IDS SAMPLE_BYTES=MIN_SAMPLE_BYTES Statistics=ParticipantStats
    TOLD_SECONDS=MIN_QUALITY_INTERVAL_SECONDS TransportHandle=palaver.rooms.tracks.SfuTransportId
    TransportState=palaver.rooms.tracks.TransportState score=mean_opinion_score
rooms.peer_to_peer: rooms.peer_link rooms.peer_links PeerLink=PeerConnection PeerLinks=PeerConnections
rooms.rights: rooms.demotions rooms.mutes rooms.role Demotions=RoleDemotions Mutes=ModeratorMutes Need=RequiredGrant
    REMEMBERED=MAX_REVOCATIONS
rooms.room: rooms.changes rooms.gone rooms.knocks rooms.lock Changes=DirtyRecords Gone=DepartedPeers KNOCKS=MAX_KNOCKS
    Knocks=KnockThrottle new_lock=palaver.rooms.rule_values.new_lock united=palaver.rooms.rule_values.merge_locks
rooms.room_media: rooms.published Published=RoomMedia
rooms.session: rooms.log Entry=LogEntry Happening=SessionEvent PASSED_ON=RELAYED_EVENTS Sink=MessageSink
rooms.session_manager: rooms.entropy rooms.seat_request Entropy=RandomBytePool SeatRequest=JoinRequest
rooms.speakers: Speakers=SpeakerTracker
rooms.timers: Timers=TimerQueue
rtc: Agreement=NegotiatedSections AnyCandidate=IceCandidateLike EngineSection=MediaEngineSection
    NothingUsable=NoUsableMedia Outlet=SenderTrack Timeline=MediaTimeline rejection=reject_all
    whole_answer=complete_answer with_loopback=addresses_with_loopback
rtc.addresses: gathering_on=gather_on replaceable=original_function with_loopback=addresses_with_loopback
rtc.connection: rtc.candidates rtc.task_watch AnyCandidate=IceCandidateLike Made=TaskSource tasks_watched=watch_tasks
rtc.fanout: rtc.pictures Outlet=SenderTrack Pictures=FrameCopier
rtc.timeline: Stamper=FrameTimestampConverter Timeline=MediaTimeline VideoFrame=av.VideoFrame
sdp: Agreement=NegotiatedSections EngineSection=MediaEngineSection NothingUsable=NoUsableMedia rejection=reject_all
    whole_answer=complete_answer
sdp.agreement: rtc.agreement Agreement=NegotiatedSections EngineSection=MediaEngineSection
sdp.answer: rtc.answer rejection=reject_all whole_answer=complete_answer
sdp.bundle: rtc.bundle Group=BundleGroup Transport=TransportAttributes
sdp.codecs: rtc.codecs Format=PayloadFormat
sdp.description: rtc.description MAX_CANDIDATES=palaver.sdp.bundle.MAX_CANDIDATES
    MAX_SECTIONS=palaver.sdp.text.MAX_SECTIONS
sdp.offer: rtc.offer NothingUsable=NoUsableMedia
sdp.simulcast: rtc.simulcast
sdp.text: rtc.sdp_text MediaText=ParsedMediaSection SdpText=ParsedSdp
server: Proxy=palaver.net.outgoing.Proxy RequestFailed=palaver.net.outgoing.RequestFailed
server.signature: webhooks.signature
settings.addresses: settings.broken settings.ice_urls settings.origins Broken=InvalidSetting is_entry=is_origin_entry
    nearest_ice_url=suggest_ice_url normal_origin=normalize_origin
settings.cluster_rules: advertised=parse_advertised
settings.describe: settings.documents
settings.dev: settings.lan ANY=ANY_ADDRESS is_taken=is_port_in_use on_the_network=lan_http_settings
settings.groups: settings.auth settings.bounds settings.cluster settings.diagnostics settings.events settings.gateway
    settings.http settings.limits settings.log settings.media settings.node settings.rooms settings.tracing
    settings.tree settings.webhooks doc=palaver.moved.doc
settings.keys: settings.key_texts settings.node_keys settings.texts bare=palaver.text.shared_secrets.normalize_secret
    bare_secret=strip_secret why_no_key=public_key_error
settings.live: LIVE=RELOADABLE
settings.load: settings.credentials settings.lines settings.toml_file Credential=CredentialFile
    MAX_FILE_BYTES=palaver.settings.keys.MAX_FILE_BYTES TomlFault=TextFileError parsed=parse_toml
settings.nats: NatsAccess=NatsConnectionSettings addresses=redacted_servers servers_of=parse_servers
settings.rules: settings.ports ALTERNATIVE_BYTES=MAX_ALTERNATIVES_BYTES Place=ListenAddress
    SECRET_BYTES=MIN_SECRET_BYTES places=listen_addresses
settings.tls: settings.certificates settings.own_certificate about_mismatch=mismatch_hint
    own_certificate=self_signed_certificate shown_certificate=read_certificate
settings.workers: STRIDE=PORT_STRIDE advertised_by=worker_advertise own_port=worker_port
sharing.client_links: routing.ferries Ferries=ClientTrafficLinks
sharing.clients.proxies: routing.departures Departures=ClientProxies Held=BufferedMessages refuse=reject_requests
sharing.clients.remote_clients: routing.hosting routing.visitor Hosting=RemoteClients
    Signaling=palaver.signaling.message_handler.SignalingMessageHandler Visitor=RemoteClient
sharing.clients.resume_point: routing.bookmark Bookmark=ResumePoint
sharing.owner_requests: routing.asking Asking=OwnerRequestForwarder
sharing.ownership: routing.ownership Rooms=OwnershipCallbacks
sharing.records: routing.ruling_marks routing.shared_rulings RulingMarks=palaver.records.record_index.RecordDigests
    SharedRulings=BanReplication mark_of=palaver.records.record_index.digest_of
sharing.replica.merge: rooms.merge rooms.reunion reunite=merge_rooms
sharing.replica.replica_sender: routing.copying routing.marks Copying=ReplicaSender Marks=PendingReplicationAcks
sharing.replica.replica_store: routing.copies Copies=ReplicaStore Copy=Replica
sharing.replica.snapshot: rooms.record rooms.replica rooms.snapshot LinkRecord=PeerConnectionRecord
    Restoring=RoomRestorer SeatRecord=ParticipantRecord copy_of=record_of link_record=connection_record
    rebuild=restore_room relayed=relayed_event seat_record=participant_record take=take_snapshot
sharing.roster: routing.roster Roster=NodeRoster
sharing.router: routing.early routing.router Early=DeferredRoomRouter
sharing.takeover: routing.handovers routing.leftovers routing.reunions Handovers=TakeoverLog Leftovers=OrphanedReplicas
    Reunions=PartitionMerger
sharing.wire: routing.wire Answer=ClaimReply Arrived=ClientAttached Change=ReplicaBatch Claim=OwnershipClaim
    Close=CloseClient EventsCopy=ReplicatedEvents Give=ReplicaRequest Given=ReplicaTransferEnd Gone=ClientDetached
    Known=RoomOwnershipInfo LinkCopy=ReplicatedPeerConnection Mark=ReplicationAckRequest Marked=ReplicationAck
    Mine=OwnedRooms Over=NotOwner Pace=ClientBackpressure Parted=MergeOffer Piece=MessageFragment
    Reply=ForwardedApiReply Request=ForwardedApiRequest RoomCopy=ReplicatedRoom Ruled=BanRecords RulingSums=BanChecksums
    RulingsWanted=BanRecordsRequest Said=MessagesFromClient SaidCopy=ReplicatedMessage SeatCopy=ReplicatedParticipant
    SentOn=ClientRedirected Standing=NodeStatus Taken=MergeDone There=OwnerReply Told=FramesToClient
    Uncopied=ReplicaDropped Unkept=ReplicaConflict Where=OwnerQuery Yours=Handover
signaling.administration: signaling.muting Administration=ModerationService PRIVATE=OWNER_ENABLED_SOURCES
    mute=palaver.signaling.handlers.media_control.MediaControlHandler.mute mute_by=mute_as
    unmute=palaver.signaling.handlers.media_control.MediaControlHandler.unmute unmute_by=unmute_as
signaling.admission: signaling.attributes signaling.refusals CLASSES=RATE_CLASSES NEEDS=REQUIRED_GRANTS
    Refusals=ClientErrorLimiter STATES=ALLOWED_STATES Shed=LoadSheddingError TOLD=BROADCAST_METHODS
    changed=changed_attributes check=check_attributes require=require_grant size=attributes_size
signaling.handlers.media_control: ERRORS_TOLD=MAX_LOGGED_ERRORS NOT_OURS=DEVICE_ERRORS
signaling.handlers.session: Authentication=JoinAuthenticator MAX_ATTRIBUTES=palaver.signaling.admission.MAX_ATTRIBUTES
signaling.media: signaling.ice_servers signaling.negotiation signaling.publishing signaling.sdp signaling.stream_router
    ALLOWED_NAMES=MAX_ALLOWED_IDENTITIES Negotiation=MediaNegotiator Publishing=ProducerManager Within=TimeLimitedAwait
    refusal=to_protocol_error
signaling.message: signaling.rate_limit signaling.repeats Batch=QueuedReply BatchReplies=QueuedReply Bucket=RateLimiter
    Caller=ClientConnectionState Meter=RateLimitState Meters=RateLimitTable change_once=apply_idempotently
signaling.message_handler: MAX_REFUSALS=palaver.signaling.admission.MAX_REFUSALS
signaling.ports: Answer=SdpWithConsumerMids Away=RoomOwnedByOtherNode Departure=ForwardedClient
    FarRoom=QueryNeedsOwnerError Forwarding=ClientForwarder KeysAsked=KeyRefreshPending
    Ledger=palaver.records.bans.BanStorage MediaEvents=MediaEventListener
    TransportHandle=palaver.rooms.tracks.SfuTransportId
signaling.router: signaling.questions signaling.relays Answer=RoomQueryReply Question=ForwardedRoomQuery
    Questions=RoomQueryHandler Relays=FastPathFactory Verb=HandlerMethod ask=query_owner
storage.database: database
storage.file_owner: file_owner reason_of=explain_file_error
storage.private_file: cluster.private_file alone_in=lock_directory
tasks: doctor.aside doctor.daemon_thread address_of=resolve_host aside=run_in_daemon_thread
webhooks: Webhooks=WebhookService
webhooks.delivery: Away=ReceiverUnavailable Delivery=EventSender
webhooks.event_encoder: webhooks.narrator Life=palaver.rooms.observer.RoomIncarnation Narrator=EventEncoder
    Record=JournalRecord TYPES=TRACK_TYPES
webhooks.http_delivery: webhooks.deliverer CONCURRENCY=palaver.webhooks.delivery.MAX_CONCURRENT_REQUESTS
    Deliverer=HttpEventSender log=palaver.webhooks.delivery.log
webhooks.journal: Settled=DeliveredEvent
webhooks.journal_writer: webhooks.recorder BATCH=MAX_BATCH Recorder=JournalWriter
webhooks.nats_delivery: webhooks.bus Bus=NatsEventSender
webhooks.schedule: FIRST_PAUSE=MIN_BACKOFF_SECONDS LONGEST_PAUSE=MAX_BACKOFF_SECONDS Schedule=DeliveryQueue
    pause=backoff
webhooks.webhooks: FILE=JOURNAL_FILE Webhooks=WebhookService
"""
"""Old names that `tests/compat` promises, sorted by module. A row has the current name of a module without `palaver.`, then the
former names of the module, then its renamed objects as `old=new`, or `old=palaver.module.new` if the object moved to another
module.
"""


def _read_table() -> None:
    """Fill `MOVED` and `RENAMED` from `TABLE`."""
    module = ""
    for word in TABLE.split():
        old, is_renamed, new = word.partition("=")
        if word.endswith(":"):
            module = f"palaver.{word[:-1]}"
        elif is_renamed:
            RENAMED.setdefault(module, {})[old] = new
        else:
            MOVED[f"palaver.{old}"] = module


_read_table()

PACKAGES: Final = {name.rpartition(".")[0] for name in MOVED}
"""Parent packages of the old module names. Those that no longer exist are created empty, so that old imports work."""


class MovedModuleFinder(MetaPathFinder, Loader):
    """Importer that returns the current module for an old name. Both names refer to the same module object."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in PACKAGES:
            return ModuleSpec(fullname, self, is_package=True)
        return ModuleSpec(fullname, self) if fullname in MOVED else None

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        if spec.name in PACKAGES:
            return None
        module = importlib.import_module(MOVED[spec.name])
        spec.loader_state = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        spec = module.__spec__  # the import system has replaced the spec by that of the old name
        if spec is not None and spec.name in MOVED:
            module.__spec__ = spec.loader_state


class RenamedObjectFinder(MetaPathFinder):
    """Importer that adds old names of objects to their current modules."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname not in RENAMED:
            return None
        spec = PathFinder.find_spec(fullname, path, target)
        if spec is not None and spec.loader is not None:
            run = spec.loader.exec_module

            def run_and_rename(module: ModuleType) -> None:
                run(module)
                vars(module)["__getattr__"] = _resolver(module, vars(module).get("__getattr__"))

            spec.loader.exec_module = run_and_rename  # type: ignore[method-assign]
        return spec


def _resolver(module: ModuleType, otherwise: Callable[[str], object] | None) -> Callable[[str], object]:
    """Return a module-level `__getattr__` that resolves old names (PEP 562)."""
    renamed = RENAMED[module.__name__]

    def answer(name: str) -> object:
        if name in renamed:
            from pkgutil import resolve_name

            where, _, today = renamed[name].rpartition(".")
            return getattr(resolve_name(where) if where else module, today)
        if otherwise is not None:
            return otherwise(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    return answer


def doc(text: str, *, secret: bool = False) -> object:
    """Return metadata for the annotation of a field. The settings of earlier releases were declared with this function."""
    from msgspec import Meta

    return Meta(description=text, extra={"secret": True} if secret else None)


def install_aliases() -> None:
    """Install the import hooks for old names. MovedModuleFinder comes last, so it only affects imports that would fail."""
    sys.meta_path.insert(0, RenamedObjectFinder())
    sys.meta_path.append(MovedModuleFinder())

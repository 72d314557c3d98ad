# Olric of a node, the same file on every node: both listeners take the address of the WireGuard interface. Everything
# is kept in memory. Times are Olric's own defaults unless said otherwise.
server:
  bindAddr: 0.0.0.0        # means: the first address of `interface`, nothing else
  interface: orama0
  bindPort: 3320
  keepAlivePeriod: 300s
  bootstrapTimeout: 30s    # a small machine needs more than the default of 5 s
  partitionCount: 71       # default 271: made for dozens of members
  replicaCount: 2          # every value lives on two nodes, as soon as there are two
  writeQuorum: 1           # a node that is alone still takes values
  readQuorum: 1
  readRepair: true         # who takes over a value from a dead node gets its own copy when the value is read
  replicationMode: 0       # a put returns when both nodes have the value
  memberCountQuorum: 1
  routingTablePushInterval: 1m
  enableClusterEventsChannel: false

client:
  dialTimeout: 5s
  readTimeout: 3s
  writeTimeout: 3s
  idleTimeout: 5m

logging:
  verbosity: 2
  level: WARN    # Olric ranks INFO above ERROR: with INFO, errors are not logged
  output: stderr

memberlist:
  environment: lan
  bindAddr: 0.0.0.0        # as above
  interface: orama0
  bindPort: 3322
  enableCompression: false
  joinRetryInterval: 1s
  maxJoinAttempts: 3       # then the node starts alone, and goes on trying

dmaps:
  engine:
    name: kvstore
    config:
      tableSize: 524288    # bytes; default 1 MiB for each of the partitions that are in use
  # No maxInuse, which counts each DMap separately: a node evicts when all of them together take half of GOMEMLIMIT.
  triggerCompactionInterval: 10s    # default 10m: until then, what was overwritten or evicted still takes memory

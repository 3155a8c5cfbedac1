// Forwards plain RTP in the kernel. Both programs attach to network interfaces with tcx.
//
// `learn` copies the headers of a packet that the relay sent through its socket, after routing, IPsec, the firewall and
// neighbour resolution. `forward` puts those headers on the stream's next packets, for one second. Then a packet takes
// the socket again, so the kernel's own stack remains the only authority on whether and where a stream may be sent.
//
// When the node has died, src/keeper.rs extends the deadline, and the last headers stay in use until then.
//
// Any packet that is not forwarded continues unchanged to the socket. The structs are mirrored in src/layout.rs.

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

// The tcx verdicts, which the headers of kernels before 6.6 lack.
#define NEXT (-1)
#define DROP 2

// The longest that learnt headers are used, in nanoseconds.
#define RELEARN_NS 1000000000ULL
// How late the keeper may learn of a crash. A core dump is written first.
#define EXIT_NS 10000000000ULL
// The largest IP packet that is forwarded: the lowest path MTU that Linux accepts by default. It holds 60 ms of G.711.
#define LARGEST 552
// The bytes that are summed at a time when a checksum is verified.
#define CHUNK 128
// The RTP header (RFC 3550 §5.1) and an RFC 4733 event.
#define RTP_PREFIX 16
// Version 2, without padding, extension or CSRCs.
#define RTP_PLAIN 0x80
// The "more fragments" flag and the fragment offset.
#define FRAGMENTED 0x3fff

// The addresses and ports of one party's media. IPv4 addresses are mapped to IPv6.
struct tuple {
    __be32 local[4], remote[4];
    __be16 local_port, remote_port;
};

// A packet's headers. The padding aligns the IP header, as the verifier requires.
struct headers {
    __u16 padding;
    __u8 ethernet[ETH_HLEN];
    union {
        struct {
            struct iphdr ip;
            struct udphdr udp;
        } v4;
        struct {
            struct ipv6hdr ip;
            struct udphdr udp;
        } v6;
    };
};

struct flow {
    // Written by the relay.
    __u64 cookie[2];
    __u64 payload_types[2];
    __u16 worker;
    // The millisecond within each second at which the headers expire.
    __u16 phase;
    // Written by `learn`.
    __u32 ifindex, priority, mark;
    __u64 valid_until;
    struct headers headers;
};

// What the relay needs for its statistics about one forwarded packet.
struct record {
    __u64 time;
    __u64 cookie[2];
    __be32 source[4];
    __u8 rtp[RTP_PREFIX];
    __be16 source_port;
    __u16 length;
    __u32 unused;
};

struct settings {
    // The end of the node's lease, in nanoseconds of CLOCK_MONOTONIC.
    __u64 deadline;
    // When the node died, or 0 while it runs.
    __u64 died;
    // Whether the dead process has closed its sockets.
    __u64 has_exited;
    __u32 first_port, last_port;
};

struct {
    __uint(type, BPF_MAP_TYPE_ARRAY);
    __uint(max_entries, 1);
    __type(key, __u32);
    __type(value, struct settings);
} settings SEC(".maps");

// The flows by the tuple on which they arrive. The loader sets the size of this map and of the next two.
struct {
    __uint(type, BPF_MAP_TYPE_HASH);
    __uint(map_flags, BPF_F_NO_PREALLOC);
    __uint(max_entries, 1);
    __type(key, struct tuple);
    __type(value, struct flow);
} flows SEC(".maps");

// The keys of `flows` by the tuple on which the flow leaves.
struct {
    __uint(type, BPF_MAP_TYPE_HASH);
    __uint(map_flags, BPF_F_NO_PREALLOC);
    __uint(max_entries, 1);
    __type(key, struct tuple);
    __type(value, struct tuple);
} exits SEC(".maps");

struct ring {
    __uint(type, BPF_MAP_TYPE_RINGBUF);
    __uint(max_entries, 1 << 16);
};

// One ring of records per relay worker.
struct {
    __uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);
    __uint(max_entries, 1);
    __type(key, __u32);
    __array(values, struct ring);
} rings SEC(".maps");

// Reads the headers of a whole, unfragmented UDP packet on a media port, and its tuple. Returns the settings, or NULL
// for any other packet.
static __always_inline struct settings *parse(struct __sk_buff *skb, int is_v6, int is_incoming, struct headers *got,
                                              struct tuple *tuple)
{
    __be32 *source = is_incoming ? tuple->remote : tuple->local;
    __be32 *destination = is_incoming ? tuple->local : tuple->remote;
    struct udphdr *udp = is_v6 ? &got->v6.udp : &got->v4.udp;
    __u32 size = ETH_HLEN + (is_v6 ? sizeof got->v6 : sizeof got->v4);

    if (skb->vlan_present || skb->gso_size || bpf_skb_load_bytes(skb, 0, got->ethernet, size))
        return NULL;
    __u32 length = bpf_ntohs(udp->len);
    if (is_v6) {
        struct ipv6hdr *ip = &got->v6.ip;
        if (ip->nexthdr != IPPROTO_UDP || ip->version != 6 || ip->payload_len != udp->len)
            return NULL;
        __builtin_memcpy(source, &ip->saddr, 16);
        __builtin_memcpy(destination, &ip->daddr, 16);
    } else {
        struct iphdr *ip = &got->v4.ip;
        if (ip->protocol != IPPROTO_UDP || ip->version != 4 || ip->ihl != 5 || ip->frag_off & bpf_htons(FRAGMENTED) ||
            bpf_ntohs(ip->tot_len) != sizeof *ip + length)
            return NULL;
        source[2] = destination[2] = bpf_htonl(0xffff);
        source[3] = ip->saddr;
        destination[3] = ip->daddr;
    }
    if (size - sizeof *udp + length > skb->len)
        return NULL;
    tuple->local_port = is_incoming ? udp->dest : udp->source;
    tuple->remote_port = is_incoming ? udp->source : udp->dest;

    __u32 only = 0, port = bpf_ntohs(tuple->local_port);
    struct settings *set = bpf_map_lookup_elem(&settings, &only);
    return set && port >= set->first_port && port <= set->last_port ? set : NULL;
}

// Reduces a one's complement sum to 16 bits (RFC 1071).
static __always_inline __u16 fold(__u32 sum)
{
    sum = (sum & 0xffff) + (sum >> 16);
    return sum + (sum >> 16);
}

// The checksum of an IPv4 header whose checksum field is zero, or zero for a header with a valid one.
static __always_inline __u16 checksum(struct iphdr *ip)
{
    return ~fold(bpf_csum_diff(NULL, 0, (__be32 *)ip, sizeof *ip, 0));
}

// Whether the socket would accept the packet's checksums. A damaged packet must count as lost, as it does there.
static __always_inline int is_intact(struct __sk_buff *skb, int is_v6, struct headers *got)
{
    struct udphdr *udp = is_v6 ? &got->v6.udp : &got->v4.udp;
    if (!is_v6 && checksum(&got->v4.ip))
        return 0;
    // The checksum is optional only with IPv4 (RFC 768, RFC 8200 §8.1).
    if (!udp->check)
        return !is_v6;
    // The network card has verified it.
    if (bpf_csum_level(skb, BPF_CSUM_LEVEL_QUERY) >= 0)
        return 1;
    __be32 *addresses = is_v6 ? (__be32 *)&got->v6.ip.saddr : &got->v4.ip.saddr;
    __u32 sum = bpf_csum_diff(NULL, 0, addresses, is_v6 ? 32 : 8, bpf_htons(IPPROTO_UDP) + udp->len);
    // A packet from this machine or its hypervisor has only the sum of the pseudo-header so far.
    if (fold(sum) == udp->check)
        return 1;
    __u32 at = ETH_HLEN + (is_v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)), length = bpf_ntohs(udp->len);
#pragma unroll
    for (__u32 done = 0; done < LARGEST; done += CHUNK) {
        if (done >= length)
            break;
        __be32 chunk[CHUNK / 4] __attribute__((aligned(8))) = {};
        __u64 last = (length - done < CHUNK ? length - done : CHUNK) - 1;
        // The mask shows the verifier the size's range, so the compiler must not remove it.
        asm volatile("" : "+r"(last));
        if (bpf_skb_load_bytes(skb, at + done, chunk, (last & (CHUNK - 1)) + 1))
            return 0;
        sum = bpf_csum_diff(NULL, 0, chunk, CHUNK, sum);
    }
    return fold(sum) == 0xffff;
}

// Replaces the headers `old` with `new`. The UDP checksum is adjusted (RFC 1624).
static __always_inline long rewrite(struct __sk_buff *skb, int is_v6, struct headers *old, struct headers *new,
                                    __be16 id)
{
    __u32 udp_at = ETH_HLEN + (is_v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr));
    __u32 check_at = udp_at + offsetof(struct udphdr, check);
    __u32 old_ports, new_ports;
    __u32 addresses;

    if (is_v6) {
        new->v6.ip.payload_len = old->v6.ip.payload_len;
        addresses = bpf_csum_diff((__be32 *)&old->v6.ip.saddr, 32, (__be32 *)&new->v6.ip.saddr, 32, 0);
    } else {
        new->v4.ip.tot_len = old->v4.ip.tot_len;
        new->v4.ip.id = id;
        new->v4.ip.check = 0;
        new->v4.ip.check = checksum(&new->v4.ip);
        addresses = bpf_csum_diff(&old->v4.ip.saddr, 8, &new->v4.ip.saddr, 8, 0);
    }
    __builtin_memcpy(&old_ports, is_v6 ? &old->v6.udp : &old->v4.udp, 4);
    __builtin_memcpy(&new_ports, is_v6 ? &new->v6.udp : &new->v4.udp, 4);
    return bpf_l4_csum_replace(skb, check_at, 0, addresses, BPF_F_PSEUDO_HDR | BPF_F_MARK_MANGLED_0) ||
           bpf_l4_csum_replace(skb, check_at, old_ports, new_ports, BPF_F_MARK_MANGLED_0 | 4) ||
           bpf_skb_store_bytes(skb, 0, new->ethernet, udp_at + sizeof new_ports, 0);
}

// Whether a socket would receive the packet.
static __always_inline int has_socket(struct __sk_buff *skb, int is_v6, struct headers *got)
{
    // The addresses and ports are adjacent in the headers, and in the order of a `bpf_sock_tuple`.
    struct bpf_sock_tuple *ends = is_v6 ? (void *)&got->v6.ip.saddr : (void *)&got->v4.ip.saddr;
    struct bpf_sock *socket =
        bpf_sk_lookup_udp(skb, ends, is_v6 ? sizeof ends->ipv6 : sizeof ends->ipv4, BPF_F_CURRENT_NETNS, 0);
    if (!socket)
        return 0;
    bpf_sk_release(socket);
    return 1;
}

// Reports a packet to its worker. Returns 0 if the ring is full, which means that the worker is behind.
static __always_inline int report(struct flow *flow, struct tuple *tuple, __u64 now, __u8 *rtp, __u32 length)
{
    __u32 worker = flow->worker;
    void *ring = bpf_map_lookup_elem(&rings, &worker);
    struct record *record = ring ? bpf_ringbuf_reserve(ring, sizeof *record, 0) : NULL;
    if (!record)
        return 0;
    *record = (struct record){
        .time = now,
        .cookie = {flow->cookie[0], flow->cookie[1]},
        .source_port = tuple->remote_port,
        .length = length,
    };
    __builtin_memcpy(record->source, tuple->remote, sizeof tuple->remote);
    __builtin_memcpy(record->rtp, rtp, RTP_PREFIX);
    // The worker polls, because waking it would cost more than forwarding the packet.
    bpf_ringbuf_submit(record, BPF_RB_NO_WAKEUP);
    return 1;
}

static __always_inline int forward_packet(struct __sk_buff *skb, int is_v6)
{
    struct headers old __attribute__((aligned(8))) = {};
    struct tuple tuple = {};
    struct settings *set = parse(skb, is_v6, 1, &old, &tuple);
    struct flow *flow = set ? bpf_map_lookup_elem(&flows, &tuple) : NULL;
    if (!flow)
        return NEXT;
    __u64 now = bpf_ktime_get_ns(), died = set->died;
    // Headers that expired while the process was exiting are still good, but not those from before a long stall.
    if (now >= set->deadline || !flow->valid_until ||
        (died ? died >= flow->valid_until + EXIT_NS : now >= flow->valid_until))
        return NEXT;

    // Without CAP_PERFMON, the verifier requires this to be initialised.
    __u8 rtp[RTP_PREFIX] __attribute__((aligned(8))) = {};
    __u32 before = is_v6 ? sizeof old.v6 : sizeof old.v4;
    __u32 length = bpf_ntohs(is_v6 ? old.v6.udp.len : old.v4.udp.len) - sizeof(struct udphdr);
    if (length < RTP_PREFIX || length > LARGEST - before || bpf_skb_load_bytes(skb, ETH_HLEN + before, rtp, sizeof rtp))
        return NEXT;
    __u64 types = rtp[1] & 64 ? flow->payload_types[1] : flow->payload_types[0];
    if (rtp[0] != RTP_PLAIN || !(types >> (rtp[1] & 63) & 1) || !is_intact(skb, is_v6, &old))
        return NEXT;

    // A port that a restarted node has bound may belong to another call. With a full ring, the socket applies its own
    // limit and counts any loss.
    if (died ? set->has_exited && has_socket(skb, is_v6, &old) : !report(flow, &tuple, now, rtp, length))
        return NEXT;

    struct headers new __attribute__((aligned(8))) = flow->headers;
    // The RTP sequence number serves as the IPv4 identification, since it differs for each packet of the tuple.
    if (rewrite(skb, is_v6, &old, &new, *(__be16 *)&rtp[2]))
        return DROP;
    skb->priority = flow->priority;
    skb->mark = flow->mark;
    return bpf_redirect(flow->ifindex, 0);
}

static __always_inline void learn_packet(struct __sk_buff *skb, int is_v6)
{
    struct headers sent __attribute__((aligned(8))) = {};
    struct tuple tuple = {};
    struct tuple *entry = parse(skb, is_v6, 0, &sent, &tuple) ? bpf_map_lookup_elem(&exits, &tuple) : NULL;
    struct flow *flow = entry ? bpf_map_lookup_elem(&flows, entry) : NULL;
    if (!flow)
        return;
    // `forward` may read these concurrently. They differ only after a route change, which can then cost one packet.
    flow->headers = sent;
    flow->ifindex = skb->ifindex;
    flow->priority = skb->priority;
    flow->mark = skb->mark;
    __u64 latest = bpf_ktime_get_ns() + RELEARN_NS;
    flow->valid_until = latest - (latest - flow->phase * 1000000ULL) % RELEARN_NS;
}

SEC("classifier")
int forward(struct __sk_buff *skb)
{
    if (skb->pkt_type != PACKET_HOST)
        return NEXT;
    if (skb->protocol == bpf_htons(ETH_P_IP))
        return forward_packet(skb, 0);
    if (skb->protocol == bpf_htons(ETH_P_IPV6))
        return forward_packet(skb, 1);
    return NEXT;
}

SEC("classifier")
int learn(struct __sk_buff *skb)
{
    // Only packets from local sockets have no ingress interface.
    if (skb->ingress_ifindex)
        return NEXT;
    if (skb->protocol == bpf_htons(ETH_P_IP))
        learn_packet(skb, 0);
    else if (skb->protocol == bpf_htons(ETH_P_IPV6))
        learn_packet(skb, 1);
    return NEXT;
}

char LICENSE[] SEC("license") = "Apache-2.0";

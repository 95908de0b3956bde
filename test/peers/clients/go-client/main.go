// This program calls every method of Serf's Go client against a two-agent cluster. For each call,
// it prints a line of JSON with a label, the result and the error.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/hashicorp/logutils"
	"github.com/hashicorp/serf/client"
)

// runTimeout limits the whole run, in case an agent hangs.
const runTimeout = 5 * time.Minute

// waitTimeout limits each wait for an expected event.
const waitTimeout = 60 * time.Second

type callResult struct {
	Call  string      `json:"call"`
	Value interface{} `json:"value"`
	Error string      `json:"error"`
}

func report(call string, value interface{}, err error) {
	text := ""
	if err != nil {
		text = err.Error()
		value = nil
	}
	line, marshalErr := json.Marshal(callResult{call, value, text})
	if marshalErr != nil {
		panic(marshalErr)
	}
	fmt.Println(string(line))
}

func must(call string, err error) {
	if err != nil {
		report(call, nil, err)
		os.Exit(1)
	}
}

// eventually polls until done, an error or waitTimeout, because gossip propagates asynchronously.
func eventually(call string, poll func() (interface{}, bool, error)) {
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(50 * time.Millisecond) {
		value, done, err := poll()
		if done || err != nil || time.Now().After(deadline) {
			report(call, value, err)
			return
		}
	}
}

// describeFields returns the Go type of each field, plus its value if that is deterministic.
func describeFields(record map[string]interface{}) map[string]string {
	fields := map[string]string{}
	for name, value := range record {
		fields[name] = fmt.Sprintf("%T", value)
		switch typed := value.(type) {
		case string, bool:
			fields[name] += fmt.Sprintf(" %v", typed)
		case []byte:
			fields[name] += fmt.Sprintf(" %q", typed)
		}
	}
	return fields
}

func nextRecord(call string, records <-chan map[string]interface{}) map[string]interface{} {
	select {
	case record, open := <-records:
		if !open {
			report(call, "closed", nil)
			return nil
		}
		report(call, describeFields(record), nil)
		return record
	case <-time.After(waitTimeout):
		report(call, "nothing came", nil)
		return nil
	}
}

type session struct {
	main, peer         *client.RPCClient
	mainName, peerName string
}

func (s session) statuses() (map[string]string, error) {
	members, err := s.main.Members()
	found := map[string]string{}
	for _, member := range members {
		found[member.Name] = member.Status
	}
	return found, err
}

func (s session) waitForStatus(call string, want string) {
	eventually(call, func() (interface{}, bool, error) {
		found, err := s.statuses()
		return found, found[s.mainName] == "alive" && found[s.peerName] == want, err
	})
}

func connections(addr, token string) {
	_, err := client.ClientFromConfig(&client.Config{Addr: addr, AuthKey: "wrong"})
	report("ClientFromConfig with a wrong token", nil, err)
	noAuth, err := client.NewRPCClient(addr)
	must("NewRPCClient without a token", err)
	_, err = noAuth.Members()
	report("Members without a token", nil, err)
	_, err = noAuth.Stats()
	report("Stats without a token", nil, err)
	report("UserEvent without a token", nil, noAuth.UserEvent("deploy", nil, false))
	report("IsClosed after refusals", noAuth.IsClosed(), nil)
	report("Close without a token", nil, noAuth.Close())
	_, err = noAuth.Members()
	report("Members after Close", nil, err)
	report("IsClosed after Close", noAuth.IsClosed(), nil)
	config := &client.Config{Addr: addr, AuthKey: token, Timeout: waitTimeout}
	withTimeout, err := client.ClientFromConfig(config)
	must("ClientFromConfig with a timeout", err)
	_, err = withTimeout.MembersFiltered(nil, "(", "")
	report("MembersFiltered by what is no pattern", nil, err)
	must("Close", withTimeout.Close())
}

func (s session) membership(peerGossip, unusedAddr string) {
	count, err := s.main.Join([]string{unusedAddr}, false)
	report("Join where nobody is", count, err)
	count, err = s.main.Join([]string{peerGossip}, false)
	report("Join", count, err)
	count, err = s.main.Join([]string{unusedAddr, peerGossip}, true)
	report("Join where one answers, with replay", count, err)
	s.waitForStatus("Members after Join", "alive")
	report("UpdateTags", nil, s.peer.UpdateTags(map[string]string{"role": "web", "a": "1"}, nil))
	report("UpdateTags with deletions", nil,
		s.peer.UpdateTags(map[string]string{"b": "x=y"}, []string{"a", "absent"}))
	report("UpdateTags beyond the limit", nil,
		s.peer.UpdateTags(map[string]string{"long": strings.Repeat("x", 600)}, nil))
	eventually("Members", func() (interface{}, bool, error) {
		members, err := s.main.Members()
		sort.Slice(members, func(i, j int) bool { return members[i].Name < members[j].Name })
		return members, len(members) == 2 && members[1].Tags["b"] == "x=y", err
	})
	filters := []struct {
		call, status, name string
		tags               map[string]string
	}{
		{"all", "", "", nil},
		{"a tag", "", "", map[string]string{"role": "w.b"}},
		{"half a tag", "", "", map[string]string{"role": "we"}},
		{"a tag nobody has", "", "", map[string]string{"none": ".+"}},
		{"a status", "alive", "", nil},
		{"a status nobody has", "failed", "", nil},
		{"a name", "", s.peerName, nil},
		{"half a name", "", s.peerName[:2], nil},
		{"all three", "a.*", s.peerName, map[string]string{"role": "web"}},
	}
	for _, filter := range filters {
		members, err := s.main.MembersFiltered(filter.tags, filter.status, filter.name)
		names := []string{}
		for _, member := range members {
			names = append(names, member.Name)
		}
		sort.Strings(names)
		report("MembersFiltered by "+filter.call, names, err)
	}
}

func (s session) events() {
	deploys := make(chan map[string]interface{}, 16)
	handle, err := s.peer.Stream("user:deploy", deploys)
	report("Stream", nil, err)
	changes := make(chan map[string]interface{}, 16)
	_, err = s.peer.Stream("member-update", changes)
	report("Stream of member events", nil, err)
	_, err = s.peer.Stream("nonsense", make(chan map[string]interface{}, 1))
	report("Stream of what is no filter", nil, err)
	report("UserEvent of another name", nil, s.main.UserEvent("other", nil, false))
	report("UserEvent", nil, s.main.UserEvent("deploy", []byte("v1\x00\xff"), false))
	nextRecord("the event", deploys)
	report("UserEvent without payload", nil, s.main.UserEvent("deploy", nil, false))
	nextRecord("the event without payload", deploys)
	report("UserEvent with coalescing", nil, s.main.UserEvent("deploy", []byte("v2"), true))
	nextRecord("the coalesced event", deploys)
	report("UserEvent beyond the limit", nil, s.main.UserEvent("deploy", make([]byte, 600), false))
	report("UpdateTags while followed", nil,
		s.peer.UpdateTags(map[string]string{"c": "3"}, nil))
	nextRecord("the member event", changes)
	report("Stop", nil, s.peer.Stop(handle))
	_, open := <-deploys
	report("the stopped stream is open", open, nil)
	report("Stop of what never was", nil, s.peer.Stop(4711))
}

func (s session) monitor() {
	lines := make(chan string, 600)
	handle, err := s.main.Monitor(logutils.LogLevel("debug"), lines)
	report("Monitor", nil, err)
	line := <-lines
	report("a log line ends with a newline", strings.HasSuffix(line, "\n"), nil)
	_, err = s.main.Monitor(logutils.LogLevel("INFO"), make(chan string, 1))
	report("Monitor twice", nil, err)
	// Stop closes the channel without a lock, so the client panics if it is delivering a line at
	// that moment. Read past the backlog first, up to the line that a marker event causes.
	must("UserEvent as a marker", s.main.UserEvent("end-of-backlog", nil, false))
	for line := range lines {
		if strings.Contains(line, "Received event: user-event: end-of-backlog") {
			break
		}
	}
	report("Stop of the monitor", nil, s.main.Stop(handle))
	_, err = s.peer.Monitor(logutils.LogLevel("loud"), make(chan string, 1))
	report("Monitor at an unknown level", nil, err)
}

func (s session) query(call string, param client.QueryParam) {
	acks := make(chan string, 16)
	responses := make(chan client.NodeResponse, 16)
	if param.RequestAck {
		param.AckCh = acks
	}
	param.RespCh = responses
	if param.Timeout == 0 {
		param.Timeout = 5 * time.Second
	}
	if err := s.main.Query(&param); err != nil {
		report(call, nil, err)
		return
	}
	from, payloads := []string{}, map[string]string{}
	// The client sometimes sends zero values on the channels when the query ends.
	for response := range responses {
		if response.From != "" {
			payloads[response.From] = string(response.Payload)
		}
	}
	if param.RequestAck {
		for name := range acks {
			if name != "" {
				from = append(from, name)
			}
		}
	}
	sort.Strings(from)
	report(call, map[string]interface{}{"acks": from, "responses": payloads}, nil)
}

func (s session) queries() {
	incoming := make(chan map[string]interface{}, 16)
	_, err := s.peer.Stream("query:load", incoming)
	report("Stream of queries", nil, err)
	respondErrs := make(chan error, 16)
	go func() {
		for query := range incoming {
			id, _ := query["ID"].(int64)
			respondErrs <- s.peer.Respond(uint64(id), []byte("answer\n"))
			respondErrs <- s.peer.Respond(uint64(id), []byte("again"))
		}
	}()
	peer := []string{s.peerName}
	s.query("Query", client.QueryParam{Name: "load", Payload: []byte("now"), RequestAck: true})
	for _, call := range []string{"Respond", "Respond a second time"} {
		select {
		case err := <-respondErrs:
			report(call, nil, err)
		case <-time.After(waitTimeout):
			report(call, "no question came", nil)
		}
	}
	s.query("Query without acks", client.QueryParam{Name: "load"})
	s.query("Query to a node", client.QueryParam{Name: "load", FilterNodes: peer, RequestAck: true})
	s.query("Query to a tag", client.QueryParam{
		Name: "load", FilterTags: map[string]string{"role": "we"}, RequestAck: true})
	s.query("Query to nobody", client.QueryParam{
		Name: "load", FilterNodes: []string{"nobody"}, RequestAck: true})
	s.query("Query with relays", client.QueryParam{Name: "load", RelayFactor: 1, RequestAck: true})
	s.query("Query of who is there", client.QueryParam{Name: "_serf_ping", RequestAck: true})
	s.query("Query with an internal name", client.QueryParam{Name: "_serf_other"})
	s.query("Query beyond the limit", client.QueryParam{Name: "load", Payload: make([]byte, 1100)})
	report("Respond to what nobody asked", nil, s.peer.Respond(4711, []byte("x")))
}

func (s session) keys(oldKey, newKey string) {
	list := func(call string) {
		keys, nodes, messages, err := s.main.ListKeys()
		report(call, map[string]interface{}{"keys": keys, "nodes": nodes, "messages": messages}, err)
		if err != nil {
			report("messages of "+call, messages, nil)
		}
	}
	change := func(call string, operation func(string) (map[string]string, error), key string) {
		messages, err := operation(key)
		report(call, messages, err)
		if err != nil {
			report("messages of "+call, messages, nil)
		}
	}
	list("ListKeys")
	change("InstallKey", s.main.InstallKey, newKey)
	change("InstallKey again", s.main.InstallKey, newKey)
	list("ListKeys after InstallKey")
	change("UseKey", s.main.UseKey, newKey)
	change("RemoveKey of the primary key", s.main.RemoveKey, newKey)
	change("RemoveKey", s.main.RemoveKey, oldKey)
	list("ListKeys after RemoveKey")
	change("UseKey of a removed key", s.main.UseKey, oldKey)
	change("RemoveKey of a removed key", s.main.RemoveKey, oldKey)
	change("InstallKey of a key too short", s.main.InstallKey, "c2hvcnQ=")
	change("InstallKey of what is no base64", s.main.InstallKey, "???")
}

func (s session) state() {
	stats, err := s.main.Stats()
	sections := map[string][]string{}
	for section, values := range stats {
		for name := range values {
			sections[section] = append(sections[section], name)
		}
		sort.Strings(sections[section])
	}
	report("Stats", sections, err)
	serf := stats["serf"]
	report("counts of Stats",
		[]string{serf["members"], serf["failed"], serf["left"], serf["encrypted"]}, nil)
	for _, name := range []string{s.mainName, s.peerName} {
		eventually("GetCoordinate of "+name, func() (interface{}, bool, error) {
			found, err := s.main.GetCoordinate(name)
			if found == nil {
				return nil, false, err
			}
			sane := found.IsValid() && found.Error > 0 && found.Error <= 1.5
			return map[string]interface{}{"dimensions": len(found.Vec), "sane": sane}, true, err
		})
	}
	unknown, err := s.main.GetCoordinate("nobody")
	report("GetCoordinate of nobody", unknown, err)
}

// departures tests Leave and ForceLeave. statusAfterForceLeave is the expected status of the live
// peer once it has had the chance to refute the forced leave.
func (s session) departures(statusAfterForceLeave string) {
	report("ForceLeave of nobody", nil, s.main.ForceLeave("nobody"))
	report("ForceLeavePrune of nobody", nil, s.main.ForceLeavePrune("nobody"))
	report("ForceLeave of who is alive", nil, s.main.ForceLeave(s.peerName))
	// Serf broadcasts no leave intent if no other member is alive, so the peer never receives it.
	s.waitForStatus("Members after ForceLeave", statusAfterForceLeave)
	report("Leave of the peer", nil, s.peer.Leave())
	s.waitForStatus("Members after Leave", "left")
	report("ForceLeavePrune of who left", nil, s.main.ForceLeavePrune(s.peerName))
	s.waitForStatus("Members after ForceLeavePrune", "")
	report("Leave", nil, s.main.Leave())
	report("Close", nil, s.main.Close())
	report("Close twice", nil, s.main.Close())
	report("IsClosed", s.main.IsClosed(), nil)
	report("Leave after Close", nil, s.main.Leave())
}

func main() {
	mainRpc := flag.String("main", "", "RPC address of the agent that requires a token")
	peerRpc := flag.String("peer", "", "RPC address of the agent that requires no token")
	peerGossip := flag.String("peer-gossip", "", "gossip address of the peer")
	unusedAddr := flag.String("nobody", "", "address with no listener")
	token := flag.String("token", "", "RPC auth token of the main agent")
	first := flag.String("first", "", "current encryption key")
	second := flag.String("second", "", "encryption key to rotate to")
	statusAfterForceLeave := flag.String("contradicted", "", "expected status of a live peer after ForceLeave")
	flag.Parse()
	time.AfterFunc(runTimeout, func() {
		report("everything in time", nil, fmt.Errorf("not within %s", runTimeout))
		os.Exit(1)
	})
	connections(*mainRpc, *token)
	main, err := client.ClientFromConfig(&client.Config{Addr: *mainRpc, AuthKey: *token})
	must("ClientFromConfig", err)
	peer, err := client.NewRPCClient(*peerRpc)
	must("NewRPCClient", err)
	s := session{main, peer, "main", "peer"}
	s.membership(*peerGossip, *unusedAddr)
	s.events()
	s.monitor()
	s.queries()
	s.keys(*first, *second)
	s.state()
	s.departures(*statusAfterForceLeave)
}

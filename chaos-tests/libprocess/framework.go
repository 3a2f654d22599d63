// A scheduler and its executor on the v0 drivers of mesos-go.
//
// Usage: framework MASTER [PRINCIPAL SECRET]
//
// The scheduler launches one task and prints one JSON object per event. It sends each line of its standard input to
// the executor, which echoes it. The line "kill" kills the task. Under an agent, the program is the executor.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"net"
	"os"

	"github.com/gogo/protobuf/proto"
	"github.com/mesos/mesos-go/api/v0/auth"
	"github.com/mesos/mesos-go/api/v0/auth/sasl"
	_ "github.com/mesos/mesos-go/api/v0/auth/sasl/mech/crammd5"
	_ "github.com/mesos/mesos-go/api/v0/detector/zoo"
	"github.com/mesos/mesos-go/api/v0/executor"
	mesos "github.com/mesos/mesos-go/api/v0/mesosproto"
	util "github.com/mesos/mesos-go/api/v0/mesosutil"
	"github.com/mesos/mesos-go/api/v0/scheduler"
)

var (
	loopback   = net.ParseIP("127.0.0.1")
	taskID     = util.NewTaskID("task")
	executorID = util.NewExecutorID("echo")
)

func report(event, message string) {
	must(json.NewEncoder(os.Stdout).Encode(map[string]string{"event": event, "message": message}))
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

type (
	schedulerDriver = scheduler.SchedulerDriver
	executorDriver  = executor.ExecutorDriver
)

type launcher struct{ launched, reading bool }

func (*launcher) Registered(schedulerDriver, *mesos.FrameworkID, *mesos.MasterInfo) {
	report("registered", "")
}
func (*launcher) Reregistered(schedulerDriver, *mesos.MasterInfo)                      {}
func (*launcher) Disconnected(schedulerDriver)                                         {}
func (*launcher) OfferRescinded(schedulerDriver, *mesos.OfferID)                       {}
func (*launcher) SlaveLost(schedulerDriver, *mesos.SlaveID)                            {}
func (*launcher) ExecutorLost(schedulerDriver, *mesos.ExecutorID, *mesos.SlaveID, int) {}
func (*launcher) Error(_ schedulerDriver, message string)                              { report("error", message) }

func (l *launcher) ResourceOffers(driver schedulerDriver, offers []*mesos.Offer) {
	if l.launched {
		_, err := driver.DeclineOffer(offers[0].Id, &mesos.Filters{})
		must(err)
		return
	}
	l.launched = true
	program, err := os.Executable()
	must(err)
	agent := offers[0].SlaveId
	resources := []*mesos.Resource{util.NewScalarResource("cpus", 0.5), util.NewScalarResource("mem", 128)}
	task := util.NewTaskInfo("task", taskID, agent, resources)
	task.Executor = util.NewExecutorInfo(executorID, util.NewCommandInfo("exec "+program+" -logtostderr"))
	_, err = driver.LaunchTasks([]*mesos.OfferID{offers[0].Id}, []*mesos.TaskInfo{task}, &mesos.Filters{})
	must(err)
	if l.reading {
		return
	}
	l.reading = true
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); must(err) {
			if lines.Text() == "kill" {
				_, err = driver.KillTask(taskID)
			} else {
				_, err = driver.SendFrameworkMessage(executorID, agent, lines.Text())
			}
		}
	}()
}

func (l *launcher) StatusUpdate(_ schedulerDriver, status *mesos.TaskStatus) {
	// The driver can repeat its registration, which rescinds the first offer.
	if status.GetReason() == mesos.TaskStatus_REASON_INVALID_OFFERS {
		l.launched = false
	}
	report(status.GetState().String(), status.GetMessage())
}

func (*launcher) FrameworkMessage(_ schedulerDriver, _ *mesos.ExecutorID, _ *mesos.SlaveID, data string) {
	report("message", data)
}

type echo struct{}

func update(driver executorDriver, state mesos.TaskState, message string) {
	status := util.NewTaskStatus(taskID, state)
	status.Message = &message
	_, err := driver.SendStatusUpdate(status)
	must(err)
}

func (echo) Registered(executorDriver, *mesos.ExecutorInfo, *mesos.FrameworkInfo, *mesos.SlaveInfo) {}
func (echo) Disconnected(executorDriver)                                                            {}
func (echo) Shutdown(executorDriver)                                                                {}
func (echo) Error(_ executorDriver, message string)                                                 { panic(message) }

func (echo) Reregistered(driver executorDriver, _ *mesos.SlaveInfo) {
	update(driver, mesos.TaskState_TASK_RUNNING, "reregistered")
}

func (echo) LaunchTask(driver executorDriver, _ *mesos.TaskInfo) {
	update(driver, mesos.TaskState_TASK_RUNNING, "launched")
}

func (echo) KillTask(driver executorDriver, _ *mesos.TaskID) {
	update(driver, mesos.TaskState_TASK_KILLED, "by the executor")
}

func (echo) FrameworkMessage(driver executorDriver, data string) {
	_, err := driver.SendFrameworkMessage("echo " + data)
	must(err)
}

func runExecutor() {
	address := os.Getenv("LIBPROCESS_IP")
	config := executor.DriverConfig{Executor: echo{}, HostnameOverride: address, BindingAddress: net.ParseIP(address)}
	driver, err := executor.NewMesosExecutorDriver(config)
	must(err)
	_, err = driver.Run()
	must(err)
}

func runScheduler() {
	config := scheduler.DriverConfig{
		Scheduler:        &launcher{},
		Framework:        &mesos.FrameworkInfo{User: proto.String(""), Name: proto.String("mesos-go"), Checkpoint: proto.Bool(true)},
		Master:           flag.Arg(0),
		HostnameOverride: loopback.String(),
		BindingAddress:   loopback,
	}
	if flag.NArg() == 3 {
		config.Framework.Principal = proto.String(flag.Arg(1))
		config.Credential = &mesos.Credential{Principal: proto.String(flag.Arg(1)), Secret: proto.String(flag.Arg(2))}
		config.WithAuthContext = func(parent context.Context) context.Context {
			return sasl.WithBindingAddress(auth.WithLoginProvider(parent, sasl.ProviderName), loopback)
		}
	}
	driver, err := scheduler.NewMesosSchedulerDriver(config)
	must(err)
	_, err = driver.Run()
	must(err)
}

func main() {
	flag.Parse()
	if os.Getenv("MESOS_SLAVE_PID") != "" {
		runExecutor()
	} else {
		runScheduler()
	}
}

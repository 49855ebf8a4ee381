// Calls Flotilla from Java: put, get, scan, and the reason of an error.
//
// usage: java Example HOST:PORT
// docs/stubs.md shows how to generate the stubs and compile this file.

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.Status;
import flotilla.v1.KVGrpc;
import flotilla.v1.Kv.CompareAndSetRequest;
import flotilla.v1.Kv.Condition;
import flotilla.v1.Kv.GetRequest;
import flotilla.v1.Kv.PutRequest;
import flotilla.v1.Kv.Row;
import flotilla.v1.Kv.ScanRequest;
import flotilla.v1.Kv.ScanResponse;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.Iterator;
import java.util.concurrent.TimeUnit;

public final class Example {
  /** Returns the ErrorInfo of a failed call, or null if gRPC itself raised the error. */
  static ErrorInfo errorInfo(StatusRuntimeException error) throws InvalidProtocolBufferException {
    Status status = StatusProto.fromThrowable(error);
    if (status == null) {
      return null;
    }
    for (Any detail : status.getDetailsList()) {
      if (detail.is(ErrorInfo.class)) {
        return detail.unpack(ErrorInfo.class);
      }
    }
    return null;
  }

  static ByteString bytes(String text) {
    return ByteString.copyFromUtf8(text);
  }

  static void run(KVGrpc.KVBlockingStub kv) throws InvalidProtocolBufferException {
    ByteString key = bytes("fruit/apple");
    kv.put(PutRequest.newBuilder().setKey(key).setValue(bytes("red")).build());
    kv.put(PutRequest.newBuilder().setKey(bytes("fruit/banana")).setValue(bytes("yellow")).build());

    ByteString value = kv.get(GetRequest.newBuilder().setKey(key).build()).getValue();
    System.out.println("get: " + value.toStringUtf8());

    Iterator<ScanResponse> pages =
        kv.scan(ScanRequest.newBuilder().setPrefix(bytes("fruit/")).build());
    while (pages.hasNext()) {
      for (Row row : pages.next().getRowsList()) {
        System.out.println(
            "scan: " + row.getKey().toStringUtf8() + " = " + row.getValue().toStringUtf8());
      }
    }

    try {
      kv.compareAndSet(
          CompareAndSetRequest.newBuilder()
              .setKey(key)
              .setCondition(Condition.newBuilder().setAbsent(true))
              .setValue(bytes("green"))
              .build());
    } catch (StatusRuntimeException error) {
      ErrorInfo info = errorInfo(error);
      if (info == null) {
        throw error;
      }
      System.out.println(
          "error: " + info.getReason() + ", retry " + info.getMetadataOrThrow("retry"));
    }
  }

  public static void main(String[] arguments) throws InvalidProtocolBufferException {
    if (arguments.length != 1) {
      System.err.println("usage: java Example HOST:PORT");
      System.exit(2);
    }
    ManagedChannel channel =
        ManagedChannelBuilder.forTarget(arguments[0])
            .usePlaintext()
            .maxInboundMessageSize(96 << 20)
            .build();
    try {
      run(KVGrpc.newBlockingStub(channel).withDeadlineAfter(30, TimeUnit.SECONDS));
    } finally {
      channel.shutdownNow();
    }
  }
}
